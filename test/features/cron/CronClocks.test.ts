/**
 * Jobs that are created again after a clock was wrong.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { replaceable } from "../../services/replaceable.ts"
import { as, startProcess } from "../coordination/programs.ts"
import * as Copies from "./cronCopies.ts"

describe("a job that a program creates again", () => {
  it.effect("repeats no run in a new cluster, although the program's clock is behind", () =>
    Effect.gen(function*() {
      const { client, servers } = yield* replaceable(KeyValueStore.layer)
      yield* servers.create()
      const runs: Array<string> = []
      const work = ({ at }: CronJob.Run) => Effect.sync(() => runs.push(at.toISOString().slice(14, 19)))
      const { process, run } = yield* startProcess()
      yield* run(as(KeyValueClient.make(client))(CronJob.run("tick", "*/10 * * * * *", work, { missed: 100 })))
      yield* TestClock.adjust("32 seconds")
      process.setWallClock(-25_000)
      yield* servers.create()
      yield* TestClock.adjust("40 seconds")
      assert.deepStrictEqual(runs, ["00:10", "00:20", "00:30", "00:40"])
    }))

  it.effect("goes on at once after all clocks were two hours ahead", () =>
    Effect.gen(function*() {
      const { ask, cluster, log, start, writeLine } = yield* Copies.make({ size: 1 })
      const aheadMs = 2 * 3_600_000
      const server = cluster.processes.get("n1")
      server?.setWallClock(aheadMs)
      const { process } = yield* start(CronJob.run("tick", "*/10 * * * * *", writeLine("a")), aheadMs)
      yield* TestClock.adjust("10 seconds")
      server?.setWallClock(-aheadMs)
      process.setWallClock(-aheadMs)
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(log, ["a 00:10 at 00:10"])
      assert.isTrue(yield* ask(CronJob.remove("tick")))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(log.slice(1), ["a 00:30 at 00:30"])
    }))
})
