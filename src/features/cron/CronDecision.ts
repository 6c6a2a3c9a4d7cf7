/**
 * Decides which run of a job is next. Each program that has called `CronJob.run` for the job is a
 * *copy*. All copies decide alike, because the job's state is in the store. An *occurrence* is a
 * time that the schedule names.
 */
import type { Begun, Job, Run } from "./CronRecords.ts"
import { Occurrences, type StoredSchedule } from "./CronSchedule.ts"
import { lateMsMax, missedMax } from "./Limits.ts"

export interface Policy {
  readonly missed: number
  readonly overlap: "wait" | "skip" | "parallel"
  readonly restarts: number
}

/** The input of `decide`: the job's state in the store, and what only this copy knows. */
export interface Situation {
  readonly job: Job
  readonly isPaused?: boolean
  /** The scheduled times of the runs in progress. */
  readonly running: ReadonlySet<number>
  /**
   * The ids of runs whose work certainly did not begin: this copy has asked to start them, but the
   * cluster did not answer in time.
   */
  readonly unstarted: ReadonlySet<string>
}

export type Decision =
  | { readonly _tag: "Start"; readonly run: Run }
  /** Wait for `ms` or for the next change of the state. */
  | { readonly _tag: "Wait"; readonly ms: number }

/** A wait of 0 ms, which makes the worker decide again at once. */
export const again: Decision = { _tag: "Wait", ms: 0 }

/** Returns the runs that were interrupted and may start again. */
const toRestart = ({ job, running, unstarted }: Situation, { restarts }: Policy): ReadonlyArray<Begun> =>
  job.begun.filter(({ at, id, starts }) => !running.has(at) && (starts <= restarts || unstarted.has(id)))

/** Returns the occurrences that are due and have not run, the latest last. */
export const findMissed = ({ doneUntil, left = [] }: Job, occurrences: Occurrences, max: number, nowMs: number) =>
  // `left` lists runs that have yet to start. Sort, because it also holds runs that were requested
  // with `CronJob.start`, and such a run can be later than a due occurrence of the schedule.
  [...left, ...occurrences.between(doneUntil, nowMs, max)].toSorted((a, b) => a - b).slice(-max)

export const decide = (
  situation: Situation,
  occurrences: Occurrences,
  policy: Policy,
  nowMs: number
): Decision => {
  const { job, running } = situation
  const isBlocked = policy.overlap !== "parallel" && running.size > 0
  if (isBlocked || situation.isPaused === true) return { _tag: "Wait", ms: Infinity }
  const [interrupted] = toRestart(situation, policy)
  if (interrupted !== undefined) {
    const { at, id, number, starts } = interrupted
    return { _tag: "Start", run: { at, number, starts: situation.unstarted.has(id) ? starts : starts + 1 } }
  }
  const [at] = findMissed(job, occurrences, Math.max(1, policy.missed), nowMs)
  if (at !== undefined && (policy.missed > 0 || nowMs - at <= lateMsMax)) {
    return { _tag: "Start", run: { at, number: job.runs + 1, starts: 1 } }
  }
  return { _tag: "Wait", ms: occurrences.after(Math.max(nowMs, job.doneUntil)) - nowMs }
}

/** Returns the job with an extra run that is due at `at`, as if its schedule had that time. */
export const requested = (job: Job, at: number): Job => ({ ...job, left: [...job.left ?? [], at] })

/** Returns the job after a run was started. */
export const started = (situation: Situation, policy: Policy, run: Begun): Job => {
  const { job, running } = situation
  const restartable = new Set(toRestart(situation, policy))
  const others = job.begun.filter((one) => one.at !== run.at && (running.has(one.at) || restartable.has(one)))
  return {
    ...job,
    doneUntil: Math.max(job.doneUntil, run.at),
    runs: Math.max(job.runs, run.number),
    begun: [...others, run],
    ...leftAfter(job, run.at)
  }
}

/** Returns `left`, the job's list of runs that have yet to start, without the times up to `at`. */
const leftAfter = ({ left = [] }: Job, at: number): Pick<Job, "left"> => ({ left: left.filter((one) => one > at) })

/**
 * Returns the job with the start of a run undone, so that another copy starts it. This is for a
 * program that stops before the run's work has begun. If the run had been interrupted and this
 * start was its restart, the job is unchanged, so the run still counts as interrupted.
 */
export const givenBack = (job: Job, { at, number, starts }: Run): Job =>
  starts > 1 ? job : {
    ...job,
    runs: job.runs === number ? number - 1 : job.runs,
    begun: job.begun.filter((one) => one.at !== at),
    left: [...job.left ?? [], at].toSorted((a, b) => a - b)
  }

/**
 * Returns the job as it continues after a restore or recovery at `sinceMs`. Runs that were
 * unfinished or due by then are skipped, because they may have run after the backup. `skipped` is
 * the latest of them.
 */
export const continued = (job: Job, sinceMs: number): { readonly job: Job; readonly skipped: number | undefined } => {
  const missed = findMissed(job, new Occurrences(job), 1, sinceMs)
  const skipped = [...job.begun.map(({ at }) => at), ...missed].toSorted((a, b) => a - b).at(-1)
  return { job: { ...job, doneUntil: Math.max(job.doneUntil, sinceMs), begun: [], left: [] }, skipped }
}

/** Returns the job as it goes on after the clocks were set back to `nowMs`. */
export const setBack = (job: Job, nowMs: number): Job => ({ ...job, doneUntil: nowMs, ...leftUntil(job, nowMs) })

const leftUntil = ({ left = [] }: Job, ms: number): Pick<Job, "left"> => ({ left: left.filter((one) => one <= ms) })

/**
 * The most occurrences that `missedInBoth` compares. The search needs a limit, because two
 * schedules may rarely or never share a time.
 */
const comparedMax = 2000

/** Returns the latest missed occurrences that both schedules have. */
const missedInBoth = (before: Occurrences, after: Occurrences, fromMs: number, toMs: number): ReadonlyArray<number> => {
  const found: Array<number> = []
  for (let compared = 0, endMs = toMs; compared < comparedMax && found.length < missedMax; compared++) {
    const one = before.last(fromMs, endMs)
    const other = one === undefined ? undefined : after.last(fromMs, one)
    if (other === undefined) break
    if (other === one) found.push(other)
    endMs = other === one ? other - 1 : other
  }
  return found
}

/**
 * Returns the job with a new schedule. A missed run still starts late if its time is in both the
 * old and the new schedule. Apart from that, the new schedule applies only from now on.
 */
export const rescheduled = (job: Job | undefined, schedule: StoredSchedule, nowMs: number): Job => {
  if (job === undefined) return { ...schedule, doneUntil: nowMs, runs: 0, begun: [] }
  const { begun, doneUntil, runs } = job
  const before = new Occurrences(job)
  const after = new Occurrences(schedule)
  const both = [...(job.left ?? []).filter((at) => after.has(at)), ...missedInBoth(before, after, doneUntil, nowMs)]
  const left = [...new Set(both)].toSorted((a, b) => a - b).slice(-missedMax)
  return { ...schedule, doneUntil: Math.max(doneUntil, nowMs), runs, begun, left }
}

/** Returns the job after a run has ended. */
export const ended = (job: Job, policy: Policy, at: number, nowMs: number): Job => ({
  ...job,
  begun: job.begun.filter((one) => one.at !== at),
  ...(policy.overlap === "skip" ? { doneUntil: Math.max(job.doneUntil, nowMs), ...leftAfter(job, nowMs) } : {})
})
