import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Configuration from "../../../src/domain/Configuration.ts"
import { ofNode } from "../../../src/services/client/Connection.ts"
import { Redirected } from "../../../src/services/RaftClient.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { connected, each } from "../../layers/scriptedServers.ts"

/** Writes through `endpoint`, which leads to n2. That server is cut off from the leader n1. */
const writeThrough = Effect.fnUntraced(function*(endpoint: string) {
  const node = FakeNode.make("n2")
  node.status = { ...node.status, configuration: Configuration.ofVoters(["n1", "n2"]) }
  const { status } = ofNode(node.service, (id) => id)
  const { client } = yield* connected(
    {
      [endpoint]: () => ({ status, propose: (all) => each(all, () => Effect.fail(new Redirected({}))) }),
      n1: () => ({ propose: (all) => each(all, () => Effect.succeed(Uint8Array.of(1))) })
    },
    { endpoints: [endpoint] }
  )
  const written = yield* Effect.forkChild(client.propose(Uint8Array.of(0)))
  yield* TestClock.adjust("1 minute")
  return yield* Effect.match(Fiber.join(written), { onSuccess: () => "written", onFailure: ({ _tag }) => _tag })
})

describe("a new client whose only server knows no leader", () => {
  it.effect("asks the other members if a load balancer chose that server", () =>
    Effect.map(writeThrough("balancer"), (result) => assert.strictEqual(result, "written")))

  it.effect("stays with the member that the user chose", () =>
    Effect.map(writeThrough("n2"), (result) => assert.strictEqual(result, "NoLeader")))
})
