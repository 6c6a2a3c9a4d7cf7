/**
 * Checks the options of jobs, and converts them into what a queue stores.
 */
import * as Durations from "../../../services/Durations.ts"
import * as KnownOptions from "../../../services/KnownOptions.ts"
import * as Arguments from "../../kv/Arguments.ts"
import { priorityMax, timeMax } from "../../kv/jobs/QueueKeys.ts"
import type { Backoff, Terms } from "../../kv/jobs/QueueRecords.ts"

/**
 * Pauses that grow with each attempt.
 *
 * @category options
 * @since 0.2.0
 */
export interface GrowingPauses {
  readonly first: Durations.Input
  /** Each pause is so many times as long as the one before. Default: 2. */
  readonly factor?: number
  /** Default: 5 minutes, or `first` if that is longer. */
  readonly longest?: Durations.Input
}

/**
 * Options of a job, or of all jobs of a queue.
 *
 * @category options
 * @since 0.2.0
 */
export interface JobOptions {
  /** The number of attempts after which a job that fails is not tried again. Default: 10. */
  readonly attempts?: number | undefined
  /**
   * The pause before the next attempt. A duration is the same for all attempts. Default:
   * `{ first: "1 second", factor: 2, longest: "5 minutes" }`.
   */
  readonly backoff?: Durations.Input | GrowingPauses | undefined
  /** An attempt that takes longer is interrupted, and has failed. Default: no limit. */
  readonly timeLimit?: Durations.Input | undefined
  /** Jobs with a higher priority run first. From -1000 to 1000, by default 0. */
  readonly priority?: number | undefined
  /**
   * The time for which the record of a completed job is kept: its result, and its id, which can't
   * be used again meanwhile. Default: a day if you choose the id, and otherwise 0.
   */
  readonly keep?: Durations.Input | undefined
}

/**
 * Options of one new job.
 *
 * @category options
 * @since 0.2.0
 */
export interface AddOptions extends JobOptions {
  /**
   * Makes the job unique: while the queue has a job with this id, or a record of it, nothing is
   * added. Default: a new id.
   */
  readonly id?: string | undefined
  /** The job does not start before this time has passed. */
  readonly delay?: Durations.Input | undefined
  /**
   * Jobs of a group, such as those of one customer, take turns with the others: only `groupLimit`
   * of them run or are next at the same time.
   */
  readonly group?: string | undefined
  /**
   * Jobs that are added with this one, all or none. It begins when they have completed, and gets
   * their results as `job.children`.
   */
  readonly children?: ReadonlyArray<ChildJob> | undefined
}

/**
 * A job whose result another job waits for.
 *
 * @category options
 * @since 0.2.0
 */
export interface ChildJob extends AddOptions {
  readonly payload: unknown
  /** The name of its queue. Default: the queue of its parent. */
  readonly queue?: string | undefined
}

/**
 * At most `jobs` jobs begin in any stretch of the time `per`.
 *
 * @category options
 * @since 0.2.0
 */
export interface Limit {
  readonly jobs: number
  readonly per: Durations.Input
}

/** The attempts of a job for which nobody has asked for another number. */
export const attemptsDefault = 10

export const backoffDefault: Backoff = { firstMs: 1000, factor: 2, longestMs: 300_000 }

/** Returns a duration in milliseconds. JSON has no infinite numbers. */
export const toMs = (input: Durations.Input): number => Math.min(Durations.toMs(input), timeMax)

const isGrowing = (given: JobOptions["backoff"]): given is GrowingPauses =>
  typeof given === "object" && given !== null && "first" in given

const backoffNames: KnownOptions.Names<GrowingPauses> = { first: true, factor: true, longest: true }

const backoffProblem = (given: JobOptions["backoff"]): string | undefined => {
  if (!isGrowing(given)) {
    return Arguments.duration("backoff", given, "10 seconds")?.concat(
      "; for pauses that grow, write { first: \"1 second\", factor: 2 }"
    )
  }
  const { factor = 1, first, longest } = given
  return KnownOptions.problem(given, backoffNames, "backoff")
    ?? Arguments.duration("backoff.first", first, "1 second")
    ?? Arguments.duration("backoff.longest", longest, "5 minutes")
    ?? (factor >= 1 && factor <= 1000 ? undefined : "backoff.factor must be a number from 1 to 1000")
}

const toBackoff = (given: NonNullable<JobOptions["backoff"]>): Backoff => {
  if (!isGrowing(given)) return { firstMs: toMs(given), factor: 1, longestMs: toMs(given) }
  const firstMs = toMs(given.first)
  const longestMs = given.longest === undefined ? Math.max(firstMs, backoffDefault.longestMs) : toMs(given.longest)
  return { firstMs, factor: given.factor ?? backoffDefault.factor, longestMs }
}

/** Returns the problem with an option that must be a whole number. */
export const wholeProblem = (name: string, given: number, min: number = 1, max: number = Infinity) =>
  Number.isSafeInteger(given) && given >= min && given <= max
    ? undefined
    : `${name} must be a whole number from ${min}${max === Infinity ? "" : ` to ${max}`}`

const positiveProblem = (name: string, given: Durations.Input, example: string): string | undefined =>
  Arguments.duration(name, given, example) === undefined && toMs(given) > 0
    ? undefined
    : `${name} must be a duration longer than 0, such as "${example}"`

export const jobNames: KnownOptions.Names<JobOptions> = {
  attempts: true,
  backoff: true,
  timeLimit: true,
  priority: true,
  keep: true
}

const addNames: KnownOptions.Names<AddOptions> = { ...jobNames, id: true, delay: true, group: true, children: true }

/** Returns the first problem with the values of the options. */
export const problem = ({ attempts = 1, backoff, keep, priority = 0, timeLimit }: JobOptions): string | undefined =>
  wholeProblem("attempts", attempts) ?? wholeProblem("priority", priority, -priorityMax, priorityMax)
    ?? (timeLimit === undefined ? undefined : positiveProblem("timeLimit", timeLimit, "1 minute"))
    ?? backoffProblem(backoff) ?? Arguments.duration("keep", keep, "1 hour")

export const limitProblem = (given: Limit | undefined): string | undefined => {
  if (given === undefined) return undefined
  if (Arguments.options(given) !== undefined) return "limit must be an object, such as { jobs: 10, per: \"1 second\" }"
  return KnownOptions.problem(given, { jobs: true, per: true }, "limit")
    ?? wholeProblem("limit.jobs", given.jobs) ?? positiveProblem("limit.per", given.per, "1 second")
}

export const addProblem = (given: AddOptions): string | undefined => {
  const { delay, group, id } = given
  return Arguments.options(given) ?? KnownOptions.problem(given, addNames, "a job") ?? problem(given)
    ?? Arguments.duration("delay", delay, "10 minutes")
    ?? textProblem("id", id) ?? textProblem("group", group)
}

const textProblem = (name: string, given: unknown): string | undefined =>
  given === undefined || (typeof given === "string" && given !== "" && given.isWellFormed())
    ? undefined
    : `${name} must be text that is not empty, but is ${Arguments.shown(given)}`

/** The record of a job whose id was chosen is kept for a day. */
const keepMsDefault = 86_400_000

/** Returns the given options, and the defaults for those that are missing. */
export const overriding = <O extends object>(defaults: O, given: O): O => ({
  ...defaults,
  ...Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined))
})

/** Returns what to store with a job, or `undefined` if it has nothing but defaults. */
export const toTerms = (
  { attempts, backoff, group, id, keep, priority, timeLimit }: AddOptions,
  groupLimit: number = 1
): Terms | undefined => {
  const keepMs = keep === undefined ? id === undefined ? 0 : keepMsDefault : toMs(keep)
  const terms: Terms = {
    ...(priority === undefined || priority === 0 ? {} : { priority }),
    ...(group === undefined ? {} : { group: { name: group, limit: groupLimit } }),
    ...(attempts === undefined ? {} : { attempts }),
    ...(backoff === undefined ? {} : { backoff: toBackoff(backoff) }),
    ...(timeLimit === undefined ? {} : { timeLimitMs: toMs(timeLimit) }),
    ...(keepMs === 0 && id === undefined ? {} : { keepMs })
  }
  return Object.keys(terms).length === 0 ? undefined : terms
}

/** Returns the pause after so many attempts. */
export const pauseMs = ({ factor, firstMs, longestMs }: Backoff, attempts: number): number =>
  firstMs === 0 ? 0 : Math.min(longestMs, firstMs * factor ** (attempts - 1))
