/**
 * Scheduled jobs for programs without Effect.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import { once } from "node:events"
import { setTimeout as sleep } from "node:timers/promises"
import type { ScheduledRun } from "../../src/promise.ts"
import { latch, withClients } from "../features/coordination/promiseClients.ts"

describe("the scheduled jobs of titan-raft/promise", () => {
  it.live("run once for each time, until the signal aborts them", () =>
    withClients(async (one, other) => {
      const times: Array<number> = []
      const controller = new AbortController()
      const work = async ({ at, signal, store }: ScheduledRun) => {
        times.push(at.getTime())
        await store.put("last", at.toISOString())
        assert.isFalse(signal.aborted)
        // A later abort could meet a run that is recorded, but whose work has not begun.
        if (times.length >= 3) controller.abort("enough")
      }
      const ends = [one, other].map((titan) =>
        titan.cron.run("tick", "* * * * * *", work, { signal: controller.signal, label: "test" })
          .catch((error: unknown) => error)
      )
      assert.deepStrictEqual(await Promise.all(ends), ["enough", "enough"])
      assert.strictEqual(new Set(times).size, times.length)
      const [last] = await one.cron.runs("tick")
      assert.deepStrictEqual([last?.at.getTime(), last?.label], [times.at(-1), "test"])
      const [job] = await one.cron.list()
      assert.deepStrictEqual([job?.name, job?.schedule], ["tick", "* * * * * *"])
      assert.strictEqual((await one.cron.planned("tick", { limit: 5 })).length, 5)
      const mistake = await one.cron.run("tick", "* * * * *", undefined as never).catch((error: unknown) => error)
      assert.include(String(mistake), "must be the function to run")
      assert.deepStrictEqual([await one.cron.remove("tick"), await one.cron.remove("tick")], [true, false])
    }))

  it.live("finish the run that has begun, and begin no other, if the client lets them", () =>
    withClients(async (one, other) => {
      const runs: Array<string> = []
      // A run that tests closing itself would count as interrupted.
      const closing = new Promise((resolve) => one.closing.addEventListener("abort", resolve))
      const job = one.cron.run("report", "* * * * * *", async () => {
        runs.push("begun")
        await closing
        await one.put("report", "done")
        runs.push("finished")
      })
      while (runs.length === 0) await sleep(20)
      await one.close({ finishWithin: "1 minute" })
      assert.isUndefined(await job)
      assert.deepStrictEqual(runs, ["begun", "finished"])
      assert.deepStrictEqual((await other.cron.runs("report")).map(({ status }) => status), ["finished"])
    }))

  it.live("go on after the time limit of a run that ignores its signal", () =>
    withClients(async (one) => {
      const controller = new AbortController()
      const times: Array<Date> = []
      // The tests fail at any unhandled rejection.
      void one.cron.run("stuck", "* * * * * *", ({ at }) => {
        times.push(at)
        return times.length === 1 ? new Promise(() => {}) : undefined
      }, { timeLimit: 1, signal: controller.signal })
      while (times.length < 2) await sleep(20)
      controller.abort()
      const [first] = (await one.cron.runs("stuck")).toReversed()
      assert.deepStrictEqual([first?.at, first?.status], [times[0], "failed"])
    }))

  it.live("are interrupted if they return because their signal has aborted", () =>
    withClients(async (one, other) => {
      const times: Array<Date> = []
      void one.cron.run("report", "* * * * * *", async ({ at, signal }) => {
        times.push(at)
        await once(signal, "abort")
      })
      while (times.length === 0) await sleep(20)
      await one.close()
      const statusOf = async () => (await other.cron.runs("report"))[0]?.status
      while (await statusOf() === "running") await sleep(20)
      assert.strictEqual(await statusOf(), "interrupted")
    }))

  it.live("end without an error when the client is closed", () =>
    withClients(async (one, other) => {
      const times: Array<Date> = []
      const begun = latch()
      const job = one.cron.run("tick", "* * * * * *", async ({ at }) => {
        times.push(at)
        begun.resolve()
        await sleep(300)
      })
      await begun.promise
      await one.close()
      assert.isUndefined(await job)
      assert.deepStrictEqual((await other.cron.runs("tick")).map(({ status }) => status), times.map(() => "finished"))
      const late = await one.cron.run("tick", "* * * * * *", () => {}).catch((error: unknown) => error)
      assert.include(String(late), "this client is closed")
    }))
})
