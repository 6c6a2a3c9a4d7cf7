/**
 * The options of jobs. Their checks, their flags and the dashboard's form come from the table at
 * the end. The dashboard bundles this module, so it imports only types and limits.
 */
import type * as Durations from "../../../services/options/Durations.ts"
import type { OnChildFailure, StoredOptions } from "./Job.ts"
import { attemptsDefault, backoffDefault, groupLimitDefault, keepMsDefault, priorityMax } from "./Limits.ts"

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
  /** Each pause is longer by a random time up to this one. Default: 0. */
  readonly jitter?: Durations.Input | undefined
  /** An attempt that takes longer is interrupted, and has failed. Default: no limit. */
  readonly timeLimit?: Durations.Input | undefined
  /** Jobs with a higher priority run first. From -1000 to 1000, by default 0. */
  readonly priority?: number | undefined
  /**
   * The time for which the record of a completed job is kept: its result, and its id, which can't
   * be used again meanwhile. Default: a day if you choose the id, and otherwise 0.
   */
  readonly keep?: Durations.Input | undefined
  /**
   * If a child fails permanently, the job waits for its retry or removal, fails too, or continues
   * without its result. Children inherit it. Default: "wait".
   */
  readonly onChildFailure?: OnChildFailure | undefined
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
   * If a job with this key has not begun, it gets the new payload and options, and its delay begins
   * anew. The result has the id of that job. Jobs with one key never run at the same time, and a
   * newer one replaces an older one that waits for its next attempt.
   */
  readonly debounce?: string | undefined
  /** With `debounce`: later calls postpone the job by at most this time. Default: no limit. */
  readonly maxDelay?: Durations.Input | undefined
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

/**
 * Options of a worker. Those of the job, and those of the queue, take precedence.
 *
 * @category options
 * @since 0.2.0
 */
export interface WorkOptions extends Pick<JobOptions, "attempts" | "backoff" | "jitter" | "timeLimit"> {
  /** The classes with which the stored errors of steps are restored, so that `instanceof` works. */
  readonly errors?: ReadonlyArray<ErrorClass> | undefined
  /** The number of jobs that this program runs at the same time. Default: 1. */
  readonly concurrency?: number
  /** The number of jobs that all workers together run at the same time, while this one lives. */
  readonly totalConcurrency?: number | undefined
  /** Limits the jobs of each group that begin in a time, in all workers while this one lives. */
  readonly groupRate?: Limit | undefined
  /**
   * Limits the jobs that begin in a time, such as `{ jobs: 10, per: "1 second" }`. It binds all
   * workers of the queue together while this one lives. Default: no limit.
   */
  readonly limit?: Limit | undefined
  /**
   * The number of jobs of one group that run at the same time, in all workers together. While this
   * worker lives, it replaces the value with which the jobs were added.
   */
  readonly groupLimit?: number | undefined
  /**
   * The time that running jobs have to finish after an interruption. No job begins then. Jobs that
   * have not finished run again elsewhere, and the attempt does not count. Default: 0.
   */
  readonly finishWithin?: Durations.Input | undefined
  /**
   * The time after which the jobs of a dead process run elsewhere. A process that is blocked for
   * longer loses its jobs too. Default: 30 seconds.
   */
  readonly ttl?: Durations.Input | undefined
  /** Names this program in lists of jobs. Default: the environment variable `HOSTNAME`. */
  readonly label?: string | undefined
}

export type Taker = "job" | "queue" | "worker"

export interface Row {
  readonly name: Exclude<keyof AddOptions, "children"> | "groupLimit" | "totalConcurrency" | "groupRate"
  readonly type: "text" | "choice" | "integer" | "duration" | "backoff" | "rate"
  readonly choices?: ReadonlyArray<string>
  readonly takers: ReadonlyArray<Taker>
  /** The range of an integer, by default from 1. A duration with `min` must be longer than 0. */
  readonly min?: number
  readonly max?: number
  /** A duration for error messages. */
  readonly example?: string
  /** Ends the error message for a wrong text. */
  readonly advice?: string
  /** Other queues take this time as a fraction of something, so numbers up to 1 are refused. */
  readonly fractionOf?: string
  /** The field that stores the option with the job, unless it has the value `omitted`. */
  readonly field?: keyof StoredOptions
  readonly omitted?: number | string
  /** True if children without this option get their parent's value. */
  readonly isInherited?: boolean
  /** The help of the flag. */
  readonly text: string
  /** The placeholder in the dashboard's form. */
  readonly hint: string
}

const pauses = `${backoffDefault.firstMs / 1000}s..${backoffDefault.longestMs / 60_000}min`
const keepHours = keepMsDefault / 3_600_000

/** Flags and the fields of stored records follow the order of these rows. */
export const table: ReadonlyArray<Row> = [{
  name: "id",
  type: "text",
  takers: ["job"],
  text:
    "Makes the job unique: while the queue has a job with this id, or its record, nothing is added. With --lines, the number of the line is added to it, so that you can run the same command again",
  hint: "a new one"
}, {
  name: "delay",
  type: "duration",
  takers: ["job"],
  example: "10 minutes",
  text: "The job does not start before this time has passed, such as 10min",
  hint: "none, or such as 10min"
}, {
  name: "priority",
  type: "integer",
  takers: ["job", "queue"],
  min: -priorityMax,
  max: priorityMax,
  field: "priority",
  omitted: 0,
  isInherited: true,
  text: `Jobs with a higher priority run first; from ${-priorityMax} to ${priorityMax}, default 0`,
  hint: "0"
}, {
  name: "group",
  type: "text",
  takers: ["job"],
  field: "group",
  text: "Jobs of one group, such as those of one customer, take turns with the others",
  hint: "none"
}, {
  name: "groupLimit",
  type: "integer",
  takers: ["queue", "worker"],
  text:
    `Number of jobs of one group that run at the same time; default ${groupLimitDefault}. If a worker has it, it applies to all jobs of the queue`,
  hint: `${groupLimitDefault}`
}, {
  name: "attempts",
  type: "integer",
  takers: ["job", "queue", "worker"],
  field: "attempts",
  text: `Number of attempts after which a job that fails is not tried again; default ${attemptsDefault}`,
  hint: `${attemptsDefault}`
}, {
  name: "backoff",
  type: "backoff",
  takers: ["job", "queue", "worker"],
  field: "backoff",
  text:
    `Pause before the next attempt, such as 10s; 1s..10min: 1 second first, then each time twice as long, up to 10 minutes; default ${pauses}`,
  hint: pauses
}, {
  name: "timeLimit",
  type: "duration",
  takers: ["job", "queue", "worker"],
  min: 1,
  example: "1 minute",
  field: "timeLimitMs",
  text: "An attempt that takes longer is ended, and has failed; default: no limit",
  hint: "none"
}, {
  name: "keep",
  type: "duration",
  takers: ["job", "queue"],
  example: "1 hour",
  field: "keepMs",
  text:
    `How long the result and the id of the completed job are kept, such as 1h; default: ${keepHours}h with --id, otherwise 0`,
  hint: `${keepHours / 24}d with an id, else 0`
}, {
  name: "jitter",
  type: "duration",
  takers: ["job", "queue", "worker"],
  example: "10 seconds",
  fractionOf: "the backoff",
  field: "jitterMs",
  text: "Each pause before an attempt is longer by a random time up to this one; default 0",
  hint: "0"
}, {
  name: "debounce",
  type: "text",
  takers: ["job"],
  advice: "; it is a key, such as the id of a user, and the time goes into delay",
  text: "A key, not a time. If a job with it has not begun, it gets the new payload, and its delay begins anew",
  hint: "none"
}, {
  name: "maxDelay",
  type: "duration",
  takers: ["job"],
  min: 1,
  example: "1 minute",
  field: "maxDelayMs",
  text: "With --debounce: the job is due after this time at the latest, however often it is added; default: no limit",
  hint: "none"
}, {
  name: "onChildFailure",
  type: "choice",
  choices: ["wait", "fail", "continue"],
  takers: ["job", "queue"],
  field: "onChildFailure",
  omitted: "wait",
  isInherited: true,
  text: "What the job does if a child fails permanently: wait, fail or continue; default wait",
  hint: "wait"
}, {
  name: "totalConcurrency",
  type: "integer",
  takers: ["worker"],
  text: "Number of jobs that all workers together run at the same time; default: no limit",
  hint: "none"
}, {
  name: "groupRate",
  type: "rate",
  takers: ["worker"],
  text: "At most so many jobs of each group begin in a time, in all workers together, such as 10/1s; default: no limit",
  hint: "none"
}]

/** The values of options, before they are checked. */
export type Values = { readonly [Name in Row["name"]]?: unknown }

export const rowsOf = (taker: Taker): ReadonlyArray<Row> => table.filter(({ takers }) => takers.includes(taker))

/** The options of a form or a command that adds a job. */
export const addRows: ReadonlyArray<Row> = table.filter(({ takers }) => takers.some((taker) => taker !== "worker"))

/** The options that `titan queue get` and the dashboard show, if the job has them. */
export const shownOptions = ["priority", "group"] as const

export type ErrorClass = abstract new(...args: never) => object
