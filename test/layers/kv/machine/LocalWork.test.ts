/**
 * The limit on history, in simulated time: alone with a scripted leader, and on a cluster.
 */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { codecs, watchRequest } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { limitHistory } from "../../../../src/layers/kv/machine/LocalWork.ts"
import { Overloaded } from "../../../../src/services/errors/RaftErrors.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { all, make, put } from "../store/coordinated.ts"

const historyBytesMax = 10_000

it.effect("the leader compacts when history exceeds its limit, and tries again after a failure", () =>
  Effect.gen(function*() {
    const clock = yield* Clock.Clock
    const { execute, local, run } = make({ historyBytesMax })
    const now = () => clock.currentTimeMillisUnsafe()
    const startMs = now()
    const proposed: Array<number> = []
    let isOverloaded = true
    const leader = {
      now,
      clockDriftPercentMax: 10,
      propose: (command: Uint8Array) =>
        Effect.suspend(() => {
          proposed.push(now() - startMs)
          if (isOverloaded) return Effect.fail(new Overloaded())
          return Effect.as(Effect.delay(execute(codecs.command.decode(command)), 10), command)
        })
    }
    const leading = yield* Effect.forkChild(limitHistory(local, leader))
    const fill = (count: number) => Effect.repeat(run(put("k", "x".repeat(100))), { times: count - 1 })
    yield* TestClock.adjust(100)
    yield* fill(20)
    yield* TestClock.adjust(100)
    assert.deepStrictEqual(proposed, [])

    yield* fill(100)
    yield* TestClock.adjust(1100)
    assert.deepStrictEqual(proposed, [200, 700, 1200])
    isOverloaded = false
    yield* TestClock.adjust(1000)
    assert.deepStrictEqual(proposed, [200, 700, 1200, 1700])
    assert.isAtMost(local.state.history.bytes, historyBytesMax)
    assert.isAbove(local.state.history.bytes, historyBytesMax / 2)

    yield* Fiber.interrupt(leading)
    yield* fill(100)
    yield* TestClock.adjust(1000)
    assert.lengthOf(proposed, 4)
  }))

it.effect("all servers have the same history within the limit, also after a change of leaders", () =>
  Effect.gen(function*() {
    const stateMachine = KeyValueStore.layerWithLimits({ historyBytesMax })
    const cluster = yield* TestCluster.make({ size: 3, stateMachine, seed: 1 })
    const store = KeyValueClient.make(cluster.client)
    const fill = Effect.repeat(store.put("k", "x".repeat(100)), { times: 150 })
    const ready = Effect.retry(store.describe, { schedule: Schedule.spaced("100 millis") })
    yield* TestCluster.whileTimePasses(Effect.andThen(ready, fill))
    yield* TestClock.adjust("1 second")
    const before = yield* TestCluster.whileTimePasses(store.describe)
    assert.isAtMost(before.historyBytes, historyBytesMax)
    yield* cluster.crash((yield* cluster.leader) ?? "nobody")
    yield* TestCluster.whileTimePasses(fill)
    yield* TestClock.adjust("1 second")
    const after = yield* TestCluster.whileTimePasses(store.describe)
    assert.isAtMost(after.historyBytes, historyBytesMax)
    assert.isAbove(after.compactedRevision, before.revision)
  }))

it.effect("deleting keys makes room in a full store, because history gives way", () =>
  Effect.gen(function*() {
    const stateMachine = KeyValueStore.layerWithLimits({ storeBytesMax: 200_000, historyBytesMax: 150_000 })
    const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
    const store = KeyValueClient.make(cluster.client)
    yield* TestCluster.whileTimePasses(
      Effect.retry(store.describe, { schedule: Schedule.spaced("100 millis") })
    )
    const fill = Effect.gen(function*() {
      for (let i = 0;; i++) yield* store.put(`k${i}`, "x".repeat(1000))
    })
    const full = yield* Effect.flip(TestCluster.whileTimePasses(fill))
    assert.deepInclude(full, { _tag: "DiskFull", isStoreFull: true })
    yield* TestCluster.whileTimePasses(store.deleteRange({ from: "k", to: "k5" }))
    yield* TestClock.adjust("1 second")
    const again = yield* Effect.flip(TestCluster.whileTimePasses(fill))
    assert.strictEqual(again._tag, "DiskFull")
    assert.isAtLeast((yield* TestCluster.whileTimePasses(store.describe)).keys, 150)
  }))

it.effect("a server keeps compacted changes only while a watch is open", () =>
  Effect.gen(function*() {
    const { execute, local, machine, run } = make()
    const watch = machine.subscribe?.(watchRequest.encode({ keys: all }), { clusterId: "here" }) ?? Stream.empty
    yield* Effect.scoped(Effect.gen(function*() {
      yield* Effect.flatten(Stream.toPull(watch))
      yield* run(put("a", "1"))
      yield* execute({ _tag: "Compact", revision: 1 })
      assert.strictEqual(local.changes.at(0)?.key, "a")
    }))
    yield* run(put("b", "2"))
    assert.isUndefined(local.changes.at(0))
  }))
