/** Whole clusters on slow and uneven servers, in simulated time. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type { NodeId } from "../../../../src/domain/NodeId.ts"
import * as Settings from "../../../../src/domain/Settings.ts"
import { DelayMonitor } from "../../../../src/services/node/stalls/DelayMonitor.ts"
import type * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { type Stage, stage as fixedStage } from "../../../testing/stage.ts"
import { type Cluster, leaderOf, others } from "../../cluster.ts"

const { electionGraceMsMax } = Settings.defaults

const stage = (options: Partial<TestCluster.Options> = {}) =>
  fixedStage({ ...options, settings: { electionGraceMsMax, ...options.settings } })

const termOf = (cluster: Cluster) =>
  Effect.map(cluster.statuses, (statuses) => Math.max(...statuses.map(({ term }) => term)))

const gracesOf = (cluster: Cluster) =>
  Effect.map(cluster.statuses, (statuses) => statuses.map(({ electionGraceMs }) => electionGraceMs))

/** Keeps servers busy for `forMs`, each with its longest pause. Returns the number of elections. */
const busy = Effect.fnUntraced(function*(on: Stage, pauses: ReadonlyArray<readonly [NodeId, number]>, forMs: number) {
  const before = yield* termOf(on.cluster)
  for (const [i, [node, pauseMsMax]] of pauses.entries()) {
    const fault = { _tag: "Busy", node, pauseMsMax } as const
    yield* Effect.forkChild(on.injector.inject({ number: i + 1, fromMs: 0, toMs: forMs, fault }))
  }
  yield* TestClock.adjust(forMs + 100)
  return (yield* termOf(on.cluster)) - before
})

/** Returns the simulated milliseconds until another server leads. */
const failoverMs = Effect.fnUntraced(function*(cluster: Cluster, old: NodeId) {
  for (let ms = 0; ms < 10_000; ms += 10) {
    if ((yield* cluster.statuses).some(({ id, role }) => id !== old && role === "Leader")) return ms
    yield* TestClock.adjust(10)
  }
  return Infinity
})

/** Pauses the leader for a second, and lets `afterMs` pass. */
const pauseLeader = Effect.fnUntraced(function*(cluster: Cluster, afterMs: number) {
  const leader = yield* leaderOf(cluster)
  yield* cluster.pause(leader)
  yield* TestClock.adjust(1000)
  yield* cluster.resume(leader)
  yield* TestClock.adjust(afterMs)
})

const everyone = (pauseMsMax: number) => ["n1", "n2", "n3"].map((id) => [id, pauseMsMax] as const)

describe("a cluster on busy machines", () => {
  it.effect("keeps its leader, where fixed timeouts cause many elections", () =>
    Effect.gen(function*() {
      const fixed = yield* fixedStage()
      assert.isAtLeast(yield* busy(fixed, everyone(500), 20_000), 5)
      const on = yield* stage()
      yield* busy(on, everyone(100), 1000)
      assert.strictEqual(yield* busy(on, everyone(500), 20_000), 0)
    }))

  it.effect(
    "needs at most one election to adapt, whichever servers are how slow",
    () =>
      Effect.gen(function*() {
        const speeds = [
          [900, 900, 900],
          [900, 0, 0],
          [0, 900, 900],
          [200, 600, 1200],
          [1200, 600, 200],
          [900, 0, 0, 900, 900]
        ]
        for (const [seed, pauses] of [...speeds, ...speeds, ...speeds].entries()) {
          yield* Effect.scoped(Effect.gen(function*() {
            const on = yield* stage({ seed, size: pauses.length, settings: { leaseReads: true } })
            const leader = yield* leaderOf(on.cluster)
            const slow = [leader, ...others(on.cluster, leader)].map((id, i) => [id, pauses[i] ?? 0] as const)
            assert.isAtMost(yield* busy(on, slow, 30_000), 1, `seed ${seed}: ${pauses.join(", ")}`)
          }))
        }
      }),
    { tags: "long/seeds" }
  )

  it.effect("needs one election if each leader pauses for a second every ten seconds", () =>
    Effect.gen(function*() {
      const { cluster } = yield* stage()
      const before = yield* termOf(cluster)
      for (let round = 0; round < 4; round++) yield* pauseLeader(cluster, 9000)
      assert.strictEqual(yield* termOf(cluster), before + 1)
    }))

  it.effect("keeps fixed timeouts in a test cluster that does not ask for grace", () =>
    Effect.gen(function*() {
      const { cluster } = yield* fixedStage()
      yield* pauseLeader(cluster, 1000)
      const leader = yield* leaderOf(cluster)
      yield* cluster.crash(leader)
      assert.isAtMost(yield* failoverMs(cluster, leader), 300)
    }))

  it.effect("replaces a leader whose connections have closed as fast as ever", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* busy(on, everyone(300), 5000)
      const leader = yield* leaderOf(on.cluster)
      yield* on.cluster.crash(leader)
      yield* TestClock.adjust(5)
      for (const id of others(on.cluster, leader)) on.cluster.network.reconnect(leader, id)
      assert.isAtMost(yield* failoverMs(on.cluster, leader), 300)
    }))

  it.effect("replaces a leader that falls silent within the longest grace", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* busy(on, everyone(300), 5000)
      const leader = yield* leaderOf(on.cluster)
      yield* on.cluster.crash(leader)
      const ms = yield* failoverMs(on.cluster, leader)
      assert.isTrue(ms > 300 && ms <= 2300, `${ms} ms`)
    }))

  it.effect("returns to the configured timeouts when all is quiet", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      assert.deepStrictEqual(yield* gracesOf(on.cluster), [0, 0, 0])
      yield* busy(on, everyone(300), 5000)
      assert.notInclude(yield* gracesOf(on.cluster), 0)
      yield* TestClock.adjust("31 seconds")
      assert.deepStrictEqual(yield* gracesOf(on.cluster), [0, 0, 0])
      const leader = yield* leaderOf(on.cluster)
      yield* on.cluster.crash(leader)
      assert.isAtMost(yield* failoverMs(on.cluster, leader), 300)
    }))

  it.effect("takes neither a partition, a dead server nor a change of the leader for a delay", () =>
    Effect.gen(function*() {
      const { cluster } = yield* stage()
      const [follower = ""] = others(cluster, yield* leaderOf(cluster))
      cluster.network.isolate(follower)
      yield* TestClock.adjust(1000)
      cluster.network.heal()
      yield* TestClock.adjust(1000)
      yield* cluster.crash(yield* leaderOf(cluster))
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(yield* gracesOf(cluster), [0, 0])
    }))
})

describe("the grace for a delay", () => {
  const graceAfter = (lateMs: number, laterMs = 0, settings: Partial<Settings.Settings> = {}): number => {
    const delays = new DelayMonitor({ ...Settings.defaults, ...settings })
    delays.late(lateMs, 1000)
    return delays.graceMs(1000 + laterMs)
  }

  it("is 0 for usual delays and for outages, and otherwise grows up to its maximum", () => {
    assert.deepStrictEqual([30, 40, 100, 500, 2300, 2301].map((ms) => graceAfter(ms)), [0, 200, 1400, 2000, 2000, 0])
  })

  it("fades within half a minute", () => {
    assert.deepStrictEqual([15_000, 30_000].map((ms) => graceAfter(140, ms)), [1000, 0])
  })

  it("bridges another pause of the same length for half a minute", () => {
    assert.deepStrictEqual([29_000, 30_000].map((ms) => graceAfter(500, ms)), [1060, 0])
  })

  it("stays for two intervals if a pause recurs, and short pauses don't prolong that", () => {
    const delays = new DelayMonitor(Settings.defaults)
    delays.late(1000, 0)
    delays.late(1000, 60_000)
    delays.late(110, 140_000)
    assert.deepStrictEqual([179_000, 180_000].map((ms) => delays.graceMs(ms)), [2000, 0])
  })

  it("is 0 if the maximum is 0", () => {
    assert.strictEqual(graceAfter(200, 0, { electionGraceMsMax: 0 }), 0)
  })
})
