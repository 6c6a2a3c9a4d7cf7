/** Tests the status of a user's machines, and their rates. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Server from "../../../src/server/Server.ts"
import { LeaderRates } from "../../../src/server/ui/LeaderRates.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import { RaftNode } from "../../../src/services/RaftNode.ts"
import { report } from "../../../src/services/status/ServerStatus.ts"
import { single, Total } from "../../server/singleServer.ts"

const status = RaftNode.use((node) => Effect.map(node.status, (own) => report(own, () => undefined)))

it.live("each machine has its own rate, and a size once it is in a snapshot", () =>
  Effect.gen(function*() {
    const options = { ...yield* single, machines: { idle: Total, orders: Total } }
    yield* Effect.gen(function*() {
      const orders = Total.on(yield* RaftClient, "orders")
      const rates = new LeaderRates()
      yield* orders.propose(1)
      rates.measure({ atMs: 0, leader: yield* status })
      yield* Effect.all([orders.propose(1), orders.propose(1)])
      const leader = yield* status
      assert.deepStrictEqual(leader.ownMachines?.[1], { machine: "orders", version: 1, entries: 3 })
      assert.deepStrictEqual(rates.measure({ atMs: 500, leader }).machineRates, [
        { machine: "idle", writesPerSecond: 0 },
        { machine: "orders", writesPerSecond: 4 }
      ])
    }).pipe(Effect.provide(Server.layer(options)))
    const restarted = yield* Effect.provide(status, Server.layer(options))
    assert.isAbove(restarted.ownMachines?.[1]?.bytes ?? 0, 0)
  }))

it.live("a machine that runs alone is listed, and the store is not", () =>
  Effect.gen(function*() {
    const alone = yield* Effect.provide(status, Server.layer({ ...yield* single, stateMachine: Total.layer }))
    assert.deepStrictEqual(alone.ownMachines, [{ version: 1, entries: alone.lastApplied }])
    assert.isUndefined((yield* Effect.provide(status, Server.layer(yield* single))).ownMachines)
  }))
