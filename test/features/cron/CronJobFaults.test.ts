/**
 * One job on three copies of a program, while copies and servers crash at any time.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import { randomBelow } from "../../domain/Given.ts"
import * as Copies from "./cronCopies.ts"

const runs = [{ seeds: [1, 2, 3], tags: [] }, { seeds: [4, 5, 6, 7, 8, 9, 10, 11, 12], tags: ["long/seeds"] }]

describe.each(runs)("a job whose copies and servers crash", ({ seeds, tags }) => {
  it.effect.each(seeds)("starts each run once, with seed %i", (seed) =>
    Effect.gen(function*() {
      const below = randomBelow(seed)
      const { ask, cluster, log, start, writeLine } = yield* Copies.make({ seed })
      const job = (id: string) =>
        CronJob.run("tick", "*/5 * * * * *", writeLine(id, below(3000)), {
          label: id,
          missed: 100,
          overlap: "parallel"
        })
      const copies = []
      for (const id of ["a", "b", "c"]) copies.push({ id, ...yield* start(job(id), below(10_000) - 5000) })
      yield* TestClock.adjust("3 seconds")
      for (let i = 0; i < 6; i++) {
        // Half of the crashes come within some milliseconds of an occurrence.
        const now = yield* Clock.currentTimeMillis
        const untilNext = 5000 - now % 5000
        yield* TestClock.adjust(below(2) === 0 ? untilNext + below(30) : below(5000))
        if (below(2) === 0) {
          const leader = (yield* cluster.leader) ?? "n1"
          yield* cluster.crash(leader)
          yield* TestClock.adjust(500 + below(8000))
          yield* cluster.restart(leader)
        } else {
          const killed = copies.splice(below(3), 1)
          for (const { kill } of killed) yield* kill
          const id = `${i}`
          copies.push({ id, ...yield* start(job(id), below(10_000) - 5000) })
        }
      }
      yield* TestClock.adjust("20 seconds")
      const started = log.map((line) => line.split(" ")[1] ?? "")
      assert.strictEqual(new Set(started).size, started.length, log.join("\n"))
      const runs = yield* ask(CronJob.runs("tick"))
      const all = runs.map(({ at }) => at.getTime()).toSorted((a, b) => a - b)
      assert.deepStrictEqual(all, all.map((_, i) => (all[0] ?? 0) + 5000 * i))
      assert.isAbove(all.length, 6)
      // A run is missing in the log only if its copy was killed before it could write.
      const missing = runs.filter(({ at }) => !started.includes(at.toISOString().slice(14, 19)))
      for (const { label, status } of missing) {
        assert.deepStrictEqual([status, copies.some(({ id }) => id === label)], ["interrupted", false])
      }
    }), { tags })
})
