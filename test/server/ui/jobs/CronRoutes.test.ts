/**
 * The routes of scheduled jobs.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as CronJob from "../../../../src/features/cron/CronJob.ts"
import { KeyValueClient } from "../../../../src/layers/kv/KeyValueClient.ts"
import type { ScheduledJobRuns, ScheduledJobs } from "../../../../src/server/ui/jobs/Messages.ts"
import { inBackground } from "../../../features/queue/QueueProcesses.ts"
import { start } from "./routes.ts"

/** Any text can be the name of a job. */
const name = ".."

const startJob = Effect.gen(function*() {
  const started = yield* start
  const work = Effect.suspend(() => Effect.fail("no paper"))
  yield* inBackground(
    Effect.provideService(
      CronJob.run(name, "* * * * *", () => work, { label: "host1" }),
      KeyValueClient,
      started.store
    )
  )
  yield* TestClock.adjust("5 seconds")
  return started
})

describe("scheduled jobs", () => {
  it.effect("shows the schedule and the runs of a job, until its next run", () =>
    Effect.gen(function*() {
      const { get, post } = yield* startJob
      const { json: { jobs: [job], tag } } = yield* get<ScheduledJobs>("/ui/jobs")
      assert.deepInclude(job, { name, schedule: "* * * * *", timeZone: "UTC", last: null, programs: ["host1"] })
      assert.strictEqual(job?.nextMs, 60_000)
      assert.deepStrictEqual((yield* get("/ui/jobs", { since: tag })).json, { isUnchanged: true })
      assert.strictEqual((yield* post("/ui/jobs/run", { name })).status, 200)
      yield* TestClock.adjust("1 second")
      const { json } = yield* get<ScheduledJobRuns>("/ui/jobs/runs", { name, since: tag })
      assert.deepInclude(json.runs[0], { status: "failed", label: "host1", starts: 1 })
      assert.include(json.runs[0]?.error, "no paper")
      assert.deepStrictEqual(json.planned, [60_000, 120_000, 180_000, 240_000, 300_000])
    }))

  it.effect("shows that a run is due while the job is paused", () =>
    Effect.gen(function*() {
      const { get, post } = yield* startJob
      yield* post("/ui/jobs/pause", { name })
      const { json: { job: before, tag } } = yield* get<ScheduledJobRuns>("/ui/jobs/runs", { name })
      assert.deepInclude(before, { isPaused: true, nextMs: null, dueMs: null })
      yield* TestClock.adjust("150 seconds")
      const { json: { job } } = yield* get<ScheduledJobRuns>("/ui/jobs/runs", { name, since: tag })
      assert.deepInclude(job, { isPaused: true, nextMs: null, dueMs: 120_000 })
      const refused = yield* post<{ readonly message: string }>("/ui/jobs/run", { name })
      assert.strictEqual(refused.status, 400)
      assert.include(refused.json.message, "is paused; resume it first")
      yield* post("/ui/jobs/resume", { name })
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual((yield* get<ScheduledJobRuns>("/ui/jobs/runs", { name })).json.job?.dueMs, null)
    }), { tags: "slow" })

  it.effect("deletes a job, and says so if it is gone", () =>
    Effect.gen(function*() {
      const { get, post } = yield* startJob
      assert.strictEqual((yield* post("/ui/jobs/delete", { name })).status, 200)
      assert.deepInclude(yield* post("/ui/jobs/pause", { name: "none" }), {
        status: 404,
        json: { _tag: "NotFound", message: "not applied: there is no job \"none\" any more", outcome: "not-applied" }
      })
      assert.deepInclude((yield* get<ScheduledJobRuns>("/ui/jobs/runs", { name: "none" })).json, {
        job: null,
        runs: []
      })
    }))
})
