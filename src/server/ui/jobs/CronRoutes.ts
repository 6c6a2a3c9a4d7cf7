/** The routes of scheduled jobs. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as History from "../../../features/cron/CronHistory.ts"
import * as CronJob from "../../../features/cron/CronJob.ts"
import { KeyValueClient } from "../../../layers/kv/KeyValueClient.ts"
import { NotFound } from "../../api/Errors.ts"
import { answer, body, live, query } from "./JobAnswers.ts"
import type { RunView, ScheduledJobView } from "./Messages.ts"

const toRun = ({ at, endedAt, error, label, startedAt, starts, status }: History.PastRun): RunView => ({
  atMs: at.getTime(),
  status,
  label,
  startedMs: startedAt.getTime(),
  endedMs: endedAt?.getTime() ?? null,
  error: error ?? null,
  starts
})

const toJob = (
  { due, isPaused, last, name, next, programs, schedule, timeZone }: History.JobStatus
): ScheduledJobView => ({
  name,
  schedule,
  timeZone,
  isPaused,
  last: last === undefined ? null : toRun(last),
  nextMs: next?.getTime() ?? null,
  dueMs: due?.getTime() ?? null,
  programs: programs ?? null
})

/**
 * The time for which the dashboard may keep an answer that lists a job without a next run. Such a
 * job is paused, or no program runs it. Its `dueMs` (the latest missed run) still advances with the
 * clock, but no write to the store shows that the answer is outdated.
 */
const dueWithinMs = 10_000

const validUntil = (jobs: ReadonlyArray<ScheduledJobView>, nowMs: number): number =>
  jobs.reduce((until, { nextMs }) => Math.min(until, nextMs ?? nowMs + dueWithinMs), Infinity)

const Live = { since: Schema.optionalKey(Schema.String) }

/** `GET /ui/jobs` */
export const list = Effect.flatMap(query(Schema.Struct(Live)), ({ since }) => {
  const read = Effect.map(CronJob.list, (jobs) => ({ jobs: jobs.map(toJob) }))
  return live(since, read, ({ jobs }, nowMs) => validUntil(jobs, nowMs))
}).pipe(answer)

/** The number of planned runs that are shown. */
const plannedMax = 5

/** `GET /ui/jobs/runs?name=report` */
export const runs = Effect.flatMap(query(Schema.Struct({ ...Live, name: Schema.String })), ({ name, since }) => {
  const read = Effect.gen(function*() {
    // This call also validates the name.
    const runs = yield* CronJob.runs(name)
    const found = yield* History.status(yield* KeyValueClient, name)
    const planned = found?.next === undefined ? [] : yield* CronJob.planned(name, { limit: plannedMax })
    return {
      job: found === undefined ? null : toJob(found),
      runs: runs.map(toRun),
      planned: planned.map((at) => at.getTime())
    }
  })
  return live(since, read, ({ job }, nowMs) => validUntil(job === null ? [] : [job], nowMs))
}).pipe(answer)

const changes = { run: CronJob.start, pause: CronJob.pause, resume: CronJob.resume, delete: CronJob.remove }

/** `POST /ui/jobs/run` and the like, with the name of the job in the body. */
export const change = (action: keyof typeof changes) =>
  Effect.gen(function*() {
    const { name } = yield* body(Schema.Struct({ name: Schema.String }))
    const done = yield* changes[action](name)
    if (done === undefined || done === false) {
      return yield* new NotFound({ message: `not applied: there is no job ${JSON.stringify(name)} any more` })
    }
    return {}
  }).pipe(answer)
