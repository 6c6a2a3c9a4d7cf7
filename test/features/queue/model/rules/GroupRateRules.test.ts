/** The rate of each group, through deployments and with wrong clocks. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import { whileTimePasses as run } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueuesWith } from "../../QueueProcesses.ts"

const keys = keysOf("jobs")

const start = Effect.gen(function*() {
  const { cluster, queue, store } = yield* startQueuesWith({ size: 1 })
  const jobs = yield* queue({ groupLimit: 2 })
  const begun = new Array<string>()
  return {
    cluster,
    store,
    /** Adds a job for each letter, which is its group. */
    add: (groups: string) => run(jobs.addMany([...groups].map((group) => ({ payload: group, group })))),
    work: (groupRate: JobQueue.Limit, concurrency: number = 1) =>
      inBackground(jobs.work((group) => Effect.sync(() => begun.push(group)), { groupRate, concurrency })),
    begunIn: (ms: number) => Effect.map(TestClock.adjust(ms), () => begun.splice(0).toSorted().join(""))
  }
})

describe("the rate of groups", () => {
  it.effect("lets every group go on, also if one command begins jobs in two rounds", () =>
    Effect.gen(function*() {
      const { add, begunIn, store, work } = yield* start
      yield* add("aabbccddee")
      yield* work({ jobs: 1, per: "5 seconds" }, 2)
      assert.deepStrictEqual([yield* begunIn(4000), yield* begunIn(8000)], ["abcde", "abcde"])
      assert.strictEqual((yield* run(store.range(keys.starts))).count, 0)
    }))

  it.effect("outlasts a restart, but not a deployment with another time", () =>
    Effect.gen(function*() {
      const { add, begunIn, work } = yield* start
      yield* add("aaaaaa")
      for (const expected of ["aaa", ""]) {
        const worker = yield* work({ jobs: 3, per: "1 day" })
        assert.strictEqual(yield* begunIn(1000), expected)
        yield* run(Fiber.interrupt(worker))
      }
      yield* work({ jobs: 2, per: "2 seconds" })
      assert.deepStrictEqual([yield* begunIn(1000), yield* begunIn(2000)], ["aa", "a"])
    }))

  it.effect("is the lowest one, also behind those of many other workers", () =>
    Effect.gen(function*() {
      const { add, begunIn, store, work } = yield* start
      for (let i = 0; i < 20; i++) yield* run(store.put(`${keys.groupRates}10-5000/${i}`, ""))
      yield* Effect.andThen(add("aaaa"), work({ jobs: 2, per: "5 seconds" }))
      assert.strictEqual(yield* begunIn(1000), "aa")
    }))

  it.effect("holds no group up for the hour by which the clock is set back", () =>
    Effect.gen(function*() {
      const { add, begunIn, cluster, work } = yield* start
      for (const server of cluster.processes.values()) server.setWallClock(3_600_000)
      yield* Effect.andThen(add("aa"), work({ jobs: 1, per: "5 seconds" }))
      assert.strictEqual(yield* begunIn(2000), "a")
      for (const server of cluster.processes.values()) server.setWallClock(-3_600_000)
      assert.deepStrictEqual([yield* begunIn(2000), yield* begunIn(6000)], ["", "a"])
    }))

  it.effect("takes back no turn that a worker of an earlier version has given, and would give again", () =>
    Effect.gen(function*() {
      const { add, begunIn, store, work } = yield* start
      yield* add("aa")
      yield* run(store.put(keys.coordinator, "old groups"))
      yield* work({ jobs: 1, per: "1 hour" })
      assert.strictEqual(yield* begunIn(1000), "aa")
    }))
})
