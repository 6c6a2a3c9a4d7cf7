/** Programs with limited tokens, in simulated time. */
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as GuardedNode from "../../../../src/layers/teams/GuardedNode.ts"
import { Unreachable } from "../../../../src/services/client/ClientErrors.ts"
import { ofNode } from "../../../../src/services/client/Connection.ts"
import * as Rights from "../../../../src/services/machine/interface/Rights.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const toRight = (text: string): Rights.Right => {
  const right = Rights.parse(text, "write")
  if ("problem" in right) throw new Error(right.problem)
  return right
}

export const holderOf = (name: string, ...rights: ReadonlyArray<string>): GuardedNode.Holder => ({
  name,
  role: "write",
  rights: rights.map(toRight)
})

/** Returns the client of a token whose permissions may change. */
export const clientOf = Effect.fnUntraced(
  function*(cluster: TestCluster.TestCluster, holder: () => GuardedNode.Holder) {
    const client = yield* RaftClient.make(
      { endpoints: cluster.ids },
      (id) =>
        Effect.suspend(() =>
          cluster.running().includes(id)
            ? Effect.succeed(ofNode(GuardedNode.make(cluster.node(id), holder), (other) => other))
            : Effect.fail(new Unreachable({ reason: "it is down" }))
        )
    )
    return { client, store: KeyValueClient.make(client) }
  }
)

/** Starts one server. `program` returns the client of a token with a name and some rights. */
export const start = Effect.fnUntraced(function*(options: Partial<TestCluster.Options> = {}) {
  const cluster = yield* TestCluster.make({ size: 1, seed: 1, ...options })
  yield* TestClock.adjust("2 seconds")
  const program = (name: string, ...rights: ReadonlyArray<string>) => {
    const holder = holderOf(name, ...rights)
    return clientOf(cluster, () => holder)
  }
  return { cluster, program, store: KeyValueClient.make(cluster.client) }
})
