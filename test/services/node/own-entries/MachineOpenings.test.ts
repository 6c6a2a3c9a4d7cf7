/** Tests when a leader opens a machine beside the store, and which commands it takes before. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as NamedRequests from "../../../../src/services/machine/encoding/NamedRequests.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { leaderOf } from "../../cluster.ts"
import { clusterOf, Counter, counter, failureOf, onlyOrders } from "../../named-machines/deployments.ts"

describe("a machine that is added while a member is down", () => {
  it.effect("stays closed, so that the member can return with its old program", () =>
    Effect.gen(function*() {
      const { cluster, restart, store, totalAt } = yield* clusterOf(KeyValueStore.layer)
      const orders = Counter.on(cluster.client, "orders")
      yield* whileTimePasses(store.put("a", "before"))
      yield* restart(["n1", "n2"], onlyOrders)
      yield* cluster.crash("n3")
      yield* TestClock.adjust("2 seconds")
      const error = yield* failureOf(orders.propose({ add: 1 }))
      assert(error._tag === "Malformed")
      assert.deepStrictEqual([error.reason, error.servers], ["TooNew", ["n3"]])
      assert.include(error.message, "connect n3, which this leader can't reach")

      assert.deepStrictEqual(yield* restart(["n3"], KeyValueStore.layer), ["it started"])
      const { revision } = yield* whileTimePasses(store.put("a", "after"))
      yield* TestClock.adjust("1 second")
      assert.isAtLeast((yield* cluster.node("n3").status).lastApplied, revision)

      yield* restart(["n3"], onlyOrders)
      assert.strictEqual(yield* whileTimePasses(orders.propose({ add: 2 })), 2)
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* totalAt("n3", "orders"), 2)
    }))
})

describe("a command right after an election between two versions of a machine", () => {
  it.effect("waits until the new leader has declared its own schema again", () =>
    Effect.gen(function*() {
      const { cluster, restart } = yield* clusterOf(onlyOrders)
      const orders = Counter.on(cluster.client, "orders")
      const handOver = Effect.fnUntraced(function*(to: string) {
        yield* whileTimePasses(cluster.node(yield* leaderOf(cluster)).transferLeadership(to))
        yield* TestClock.adjust(60)
      })
      yield* whileTimePasses(orders.propose({ add: 1 }))
      yield* handOver("n3")
      const stricter = counter(Schema.Struct({ add: Schema.Int.check(Schema.isLessThan(100)) }))
      // A server that reaches the others would refuse to start.
      cluster.network.partition([["n1"], ["n2", "n3"]])
      yield* restart(["n1"], KeyValueStore.layerWithMachines({ orders: stricter }))
      cluster.network.heal()
      yield* TestClock.adjust("1 second")
      // n1 declares its schema, and n2 leads before it has applied that entry.
      const slow = cluster.processes.get("n2") ?? assert.fail("no process")
      slow.applyMs = 250
      yield* handOver("n1")
      yield* handOver("n2")
      slow.applyMs = 0
      const early = yield* whileTimePasses(Effect.result(Counter.on(cluster.node("n2"), "orders").propose({ add: 2 })))
      assert.strictEqual(early._tag === "Failure" && early.failure._tag, "Overloaded")

      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* whileTimePasses(orders.propose({ add: 2 })), 3)
      const requests = (cluster.disks.get("n2")?.durable().entries ?? []).flatMap(({ payload }) => {
        if (!("bytes" in payload) || !NamedRequests.isNamed(payload.bytes)) return []
        if (!NamedRequests.isOpening(payload.bytes)) return payload._tag === "SessionCommand" ? "command" : []
        return JSON.stringify(NamedRequests.decodeOpening(payload.bytes).command).includes("LessThan") ? "new" : "old"
      })
      assert.deepStrictEqual(requests, ["old", "command", "new", "old", "command"])
    }))
})
