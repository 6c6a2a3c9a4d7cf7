/** A test cluster that runs the shop, and shows the packs in its log. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import type * as Scope from "effect/Scope"
import type { Entry } from "../../../src/domain/Entry.ts"
import type { NodeState } from "../../../src/domain/NodeState.ts"
import { type Connection, ofNode } from "../../../src/services/client/Connection.ts"
import type { GuardedNode } from "../../../src/services/client/GuardedRequests.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import type * as RaftNode from "../../../src/services/RaftNode.ts"
import type { StateMachine } from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { at, burst, packingClient, ShopLive, sizesOf } from "./shop.ts"

type Program = { readonly layer: Layer.Layer<StateMachine> }

export const programOf = (alone: boolean, shop: Program) =>
  alone ? { stateMachine: shop.layer } : { machines: { shop } }

interface Door {
  readonly deadlineMs?: number
  readonly guard?: (node: RaftNode.RaftNode["Service"]) => GuardedNode
  /** Replaces `propose` of each connection. */
  readonly around?: (propose: Connection["propose"]) => Connection["propose"]
}

/** Sets the function that sees the state of a server after each of its steps. */
type OnStep = (listener: (state: NodeState) => unknown) => void

const start = Effect.fnUntraced(function*(alone: boolean, entries: Set<Entry>, onStep: OnStep) {
  const cluster = yield* TestCluster.TestCluster
  yield* Effect.andThen(cluster.awaitLeader, Effect.sleep(3000))
  /** Returns a new client, whose simultaneous calls form a pack. */
  const connect = Effect.fnUntraced(function*({ around = (same) => same, deadlineMs = 10_000, guard }: Door = {}) {
    const open: RaftClient.Connect = (id) =>
      Effect.suspend(() => {
        if (!cluster.running().includes(id)) return Effect.fail(new RaftClient.Unreachable({ reason: "it is down" }))
        const connection = ofNode(guard?.(cluster.node(id)) ?? cluster.node(id), (url) => url)
        return Effect.succeed({ ...connection, propose: around(connection.propose) })
      })
    entries.clear()
    return yield* packingClient({ endpoints: cluster.ids, deadlineMs }, open, alone)
  })
  const leader = Effect.map(cluster.awaitLeader, cluster.node)
  /** `packs` returns the sizes of the packs that were written since the last `connect`. */
  return { cluster, connect, entries, leader, onStep, packs: () => sizesOf(entries), ...yield* connect() }
})

export type World = Effect.Success<ReturnType<typeof start>>

export const inCluster = (
  { alone = false, program = ShopLive, ...options }: TestCluster.LayerOptions & { alone?: boolean; program?: Program },
  test: (world: World) => Effect.gen.Return<void, unknown, Scope.Scope>
) => {
  const entries = new Set<Entry>()
  let listener: Parameters<OnStep>[0] | undefined
  const observe: TestCluster.Options["observe"] = ({ after, commands }) => {
    for (const command of commands) {
      if (command._tag !== "Persist" || after.role._tag !== "Leader") continue
      for (const entry of command.write.entries) entries.add(entry)
    }
    listener?.(after)
  }
  const cluster = TestCluster.layer({ ...options.stateMachine ? {} : programOf(alone, program), ...options, observe })
  return Effect.flatMap(start(alone, entries, (next) => listener = next), (world) => Effect.gen(() => test(world)))
    .pipe(
      Effect.scoped,
      Effect.provide(Layer.provideMerge(cluster, Logger.layer([])))
    )
}

/** With these settings, a pack's reserved indices reach a follower in several messages. */
export const trickling = { appendEntriesMax: 3, inflightMessagesMax: 1 }

/** Sends a pack, and cuts off a follower that has applied only some of its reserved indices. */
export const leavingBehind = Effect.fnUntraced(function*({ cluster, onStep, shop }: World, count: number) {
  const leader = yield* cluster.awaitLeader
  const follower = at(cluster.ids.filter((id) => id !== leader), 0)
  yield* cluster.isolate(follower)
  const receipts = yield* burst(shop, count)
  onStep(({ commitIndex, id }) => id === follower && commitIndex > at(receipts, 2).index && cluster.network.isolate(id))
  yield* Effect.andThen(cluster.heal, Effect.sleep(200))
  onStep(() => {})
  return { follower, receipts }
})
