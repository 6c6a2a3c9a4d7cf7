/**
 * Runs commands on a schedule, as processes on one machine.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { existsSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { serve } from "../singleServer.ts"
import * as Titan from "../titan.ts"

const seconds = (text: string): number => Date.parse(text) / 1000

interface Shown {
  readonly runs: ReadonlyArray<{ readonly at: string; readonly status: string; readonly label: string }>
}

describe("titan cron", () => {
  it.live(
    "runs a command once for each time, while its processes are killed one after the other",
    () =>
      Effect.gen(function*() {
        const { titan, url } = yield* serve([])
        const cwd = yield* Titan.directory
        const lines = () =>
          existsSync(join(cwd, "log")) ? readFileSync(join(cwd, "log"), "utf8").trim().split("\n") : []
        const flags = ["--missed", "100", "--overlap", "parallel", "--endpoint", url]
        const start = (label: string) =>
          Titan.start(
            [
              "cron",
              "tick",
              "* * * * * *",
              "--label",
              label,
              ...flags,
              "--",
              "sh",
              "-c",
              "echo $TITAN_CRON_TIME >> log"
            ],
            { cwd }
          )
        const copies = [yield* start("a"), yield* start("b"), yield* start("c")]
        for (let i = 0; i < 3; i++) {
          const enough = lines().length + 3
          while (lines().length < enough) yield* Effect.sleep(20)
          // Each copy dies in another part of a second.
          yield* Effect.sleep(300 * i)
          copies[i]?.process.kill("SIGKILL")
          copies.push(yield* start(`${i}`))
        }
        for (const copy of copies) copy.process.kill("SIGTERM")
        for (const copy of copies) yield* copy.ended

        const times = lines().map(seconds)
        assert.strictEqual(new Set(times).size, times.length)
        const { runs }: Shown = JSON.parse((yield* titan("cron", "tick", "--json")).stdout)
        const all = runs.map(({ at }) => seconds(at)).toReversed()
        assert.deepStrictEqual(all, all.map((_, i) => (all[0] ?? 0) + i))
        assert.isAbove(all.length, 7)
        const finished = runs.filter(({ status }) => status === "finished").map(({ at }) => seconds(at))
        assert.includeMembers(times, finished)
        assert.isAtLeast(finished.length, all.length - 4)
      }).pipe(Effect.scoped),
    { timeout: 60_000 }
  )

  it.live("starts, pauses and resumes a job, and ends a command after its time limit", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      assert.strictEqual((yield* titan("cron", "report", "--start")).code, 3)
      const script = "trap '' TERM; echo begun; while :; do sleep 0.1; done"
      // The time limit includes the start of the shell.
      const flags = ["--endpoint", url, "--time-limit", "2s", "--grace", "500ms"]
      const job = yield* Titan.start(["cron", "report", "0 0 1 1 *", ...flags, "--", "sh", "-c", script])
      while ((yield* titan("cron", "report", "--pause")).code !== 0) yield* Effect.sleep(50)
      assert.match((yield* titan("cron")).stdout, /none: the job is paused$/)
      assert.match((yield* titan("cron", "report", "--start")).stderr, /is paused; resume it first/)
      assert.strictEqual((yield* titan("cron", "report", "--resume")).code, 0)
      assert.strictEqual((yield* titan("cron", "report", "--start")).code, 0)
      yield* job.printed(/has failed: interrupted after its time limit of 2s/)
      while (!/ failed /.test((yield* titan("cron", "report")).stdout)) yield* Effect.sleep(50)
      job.process.kill("SIGTERM")
      assert.deepInclude(yield* job.ended, { code: 0, stdout: "begun\n" })
    }).pipe(Effect.scoped), 60_000)

  it.live("shows jobs with their runs and errors, and deletes them", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      const job = yield* Titan.start(["cron", "fail", "* * * * * *", "--endpoint", url, "--", "sh", "-c", "exit 7"])
      yield* job.printed(/has failed: exit code 7\n[^]*has failed: exit code 7\n/)
      job.process.kill("SIGTERM")
      assert.strictEqual((yield* job.ended).code, 0)
      assert.match(
        (yield* titan("cron")).stdout,
        /^JOB .*\nfail  \* \* \* \* \* \*  UTC  .*Z  failed  none: no program has this job$/
      )
      assert.match(
        (yield* titan("cron", "fail")).stdout,
        /Z  failed +\S+ +\d.* exit code 7\n[^]*next run: none: no program has this job$/
      )
      assert.strictEqual((yield* titan("cron", "fail", "--delete")).code, 0)
      const { code, stderr } = yield* titan("cron", "fail")
      assert.strictEqual(code, 3)
      assert.match(
        stderr,
        /^titan: there is no job "fail"; to schedule a command, write titan cron JOB SCHEDULE -- COMMAND$/
      )
      const refused = yield* Titan.runHere(["cron", "fail", "every day", "--endpoint", url, "--", "date"])
      assert.deepStrictEqual(
        [refused.code, refused.stderr.includes("\"every day\" is not a cron expression")],
        [2, true]
      )
    }).pipe(Effect.scoped), 30_000)
})
