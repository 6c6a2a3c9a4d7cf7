/**
 * The options of jobs. The table at the end defines their validation, their command-line flags and
 * the dashboard's form. The dashboard bundles this module, so it imports only types and limits.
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
  /** The factor by which each pause is longer than the one before. Default: 2. */
  readonly factor?: number
  /** The longest pause. Default: 5 minutes, or `first` if that is longer. */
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
  /** The most random extra time that is added to each pause between attempts. Default: 0. */
  readonly jitter?: Durations.Input | undefined
  /** The time after which an attempt is interrupted and counts as failed. Default: no limit. */
  readonly timeLimit?: Durations.Input | undefined
  /**
   * Jobs with a higher priority run first. From -1000 to 1000, by default 0.
   *
   * Jobs that several programs get at the same moment start in any order. A retried or delayed job
   * goes to the end of the queue. A job that has waited in a step continues ahead of all jobs of
   * its priority that were added later, even those of other groups.
   */
  readonly priority?: number | undefined
  /**
   * The time for which the record of a completed job is kept: its result, and its id, which can't
   * be used again meanwhile. Default: a day if you choose the id, and otherwise 0.
   */
  readonly keep?: Durations.Input | undefined
  /**
   * Says what the job does if a child fails permanently: wait until the child is retried, fail
   * too, or continue without its result. Children inherit it. Default: "wait". A child that is
   * removed or cancelled fails the job, except with "continue".
   *
   * - "wait": `run` and `result` of the jobs above the child fail with its `JobFailed`. Retrying
   *   the parent does nothing.
   * - "fail": the parent's `JobFailed` has the child's error. Retry the child, and then the parent.
   * - "continue": the child stays failed.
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
  /**
   * The job does not start before this time has passed.
   *
   * The delay is measured on the leader's clock, and begins anew if that clock is set back.
   */
  readonly delay?: Durations.Input | undefined
  /**
   * A key, such as the id of a user, that merges jobs. If a job with this key has not begun, no job
   * is added. Instead, that job gets the new payload and options, its delay begins anew, and its id
   * is returned. Jobs with one key never run at the same time, and a newer one replaces an older
   * one that waits for its next attempt.
   *
   * Only `add` and `run` accept this option, and not together with `id`. A key that looks like a
   * duration, such as "5 seconds", is refused unless you also give `delay`.
   *
   * A newer job waits while an older one runs. If the older job waits in a step, the newer one may
   * run, and the older one goes on later. An older job that has already ended is not replaced,
   * unless you retry it.
   *
   * A replaced job does not run again. It is removed, unless it has `keep` or a caller of `run`
   * waits for it. In that case it stays `waiting`, and then gets the result or the error of the
   * newer job, whose record stays for at least a minute. If you remove the newer job before it
   * begins, the replaced job runs after all. If the newer job has begun and is then gone, the
   * replaced job is removed.
   */
  readonly debounce?: string | undefined
  /**
   * With `debounce`: later calls postpone the job by at most this time. Default: no limit.
   *
   * Once due, the job keeps its place in the queue.
   */
  readonly maxDelay?: Durations.Input | undefined
  /**
   * Jobs of a group, such as those of one customer, share the workers with other jobs: at most
   * `groupLimit` of them have a *turn* at the same time, which means that they run or are ready to
   * run.
   *
   * The rest wait for a turn, by priority. A job with a higher priority takes the turn of one that
   * has not begun, and so does an older job that has waited in a step.
   */
  readonly group?: string | undefined
  /**
   * Child jobs that are added together with this job, all or none. The whole tree is called a
   * *flow*. The parent begins when its children have completed, and gets their results as
   * `job.children`.
   *
   * Until then, the parent's state is `waiting`, even with a `delay`. It keeps its place in the
   * queue, ahead of newer jobs. Its worker reads all results into memory as plain JSON, within
   * `timeLimit`. A retried parent gets the same results again.
   *
   * If the id of the top job exists, `isNew` is false. If the id of a child exists, `add` fails
   * with `Malformed`. If the program dies while it adds a flow, the leader removes the added jobs
   * after 15 seconds, not counting outages. Flows can't be part of a transaction or of `addMany`.
   */
  readonly children?: ReadonlyArray<ChildJob> | undefined
}

/**
 * A job whose result another job waits for.
 *
 * It inherits `priority` and `onChildFailure`. Only children in the queue on which you call `add`
 * get its schema and defaults. A child that a `PersistedQueue` runs has the result `null`.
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
 * A rate limit: at most `jobs` jobs begin in any period of the length `per`.
 *
 * @category options
 * @since 0.2.0
 */
export interface Limit {
  readonly jobs: number
  readonly per: Durations.Input
}

/**
 * Options of a worker. They override those of its queue, but not those that a job was added with.
 *
 * @category options
 * @since 0.2.0
 */
export interface WorkOptions extends Pick<JobOptions, "attempts" | "backoff" | "jitter" | "timeLimit"> {
  /**
   * The classes with which the stored errors of steps are restored, so that `instanceof` works.
   *
   * | part of an error | the handler gets it |
   * | --- | --- |
   * | name, message, cause, other fields, and nested numbers such as `response.status` | up to 16 KiB in all |
   * | class | if it is built in, comes from Titan, or is listed: `queue.workflow(handler, { errors: [CardError] })`. Effect's `catchTag` needs none. A workflow that tests for another class fails |
   * | nested texts, such as `response.data.code` | if its class is listed, or it has a `_tag` |
   * | texts that are not enumerable, or that `toJSON` hides | if its class is listed |
   * | fields such as `token`, `request` or `headers`, and instances of other classes | never, so decide inside the step |
   */
  readonly errors?: ReadonlyArray<ErrorClass> | undefined
  /**
   * The number of jobs that this program runs at the same time. Default: 1.
   *
   * Jobs don't count while their steps pause between attempts. A queue's only worker prefetches up
   * to 64 jobs, and returns unstarted ones after 50 ms. If that worker stalls, a new worker gets
   * its prefetched jobs only after `ttl`. With several workers, a new job never waits for a stalled
   * one.
   */
  readonly concurrency?: number
  /**
   * The most jobs that all workers together run at the same time. The limit applies for as long as
   * this worker lives.
   *
   * The lowest value among the workers applies.
   */
  readonly totalConcurrency?: number | undefined
  /**
   * Limits the rate at which the jobs of each group begin. The limit applies to all workers
   * together, for as long as this worker lives.
   *
   * It counts attempts, so a job that goes on after a wait does not count again. The lowest rate
   * among the workers applies.
   */
  readonly groupRate?: Limit | undefined
  /**
   * Limits the rate at which jobs begin, such as `{ jobs: 10, per: "1 second" }`. The limit applies
   * to all workers of the queue together, for as long as this worker lives. Default: no limit.
   *
   * If workers have different limits, up to 256 of them all apply. A restart of the workers keeps
   * the count, and a new limit counts from 0. If the leader's clock goes back, the period begins
   * anew; a jump forward ends it early.
   */
  readonly limit?: Limit | undefined
  /**
   * The number of jobs of one group that run at the same time, in all workers together. While this
   * worker lives, it replaces the value with which the jobs were added.
   */
  readonly groupLimit?: number | undefined
  /**
   * The time that running jobs have to finish after the worker is told to stop. No new job begins
   * meanwhile. Jobs that have not finished run again elsewhere, and the attempt does not count.
   * Default: 0.
   *
   * After this time, the worker stores no result, even of an uninterruptible handler.
   */
  readonly finishWithin?: Durations.Input | undefined
  /**
   * The time after which the jobs of a dead process run elsewhere. A process that is blocked for
   * longer loses its jobs too. Default: 30 seconds.
   *
   * A worker keeps its jobs if the queue has no other worker, or while the whole cluster is down.
   * It can't end a job that another worker has taken.
   *
   * If a job crashes its process within five minutes of its start, each other job of that process
   * loses at most two attempts. To find the culprit, a job of a crashed process is isolated after
   * its second crash in a row, and in its last attempt: its process then runs no other job that has
   * been through a crash. New jobs still run beside it. Jobs with `attempts: 1` fail at the first
   * crash.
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
  /**
   * The range of an integer option. `min` defaults to 1. For a duration, any `min` means that the
   * duration must be longer than 0.
   */
  readonly min?: number
  readonly max?: number
  /** An example of a valid duration, for error messages. */
  readonly example?: string
  /** Advice at the end of the error message for an invalid text. */
  readonly advice?: string
  /**
   * Set if other queue libraries take this option as a fraction of something. It names that thing,
   * such as "the backoff". A number above 0 and up to 1 is then refused, because it is probably
   * meant as such a fraction.
   */
  readonly fractionOf?: string
  /**
   * The field of `StoredOptions` that holds the option. It is left out if the value equals
   * `omitted`.
   */
  readonly field?: keyof StoredOptions
  readonly omitted?: number | string
  /** True if children without this option get their parent's value. */
  readonly isInherited?: boolean
  /** The help text of the option's command-line flag. */
  readonly text: string
  /** The placeholder in the dashboard's form. */
  readonly hint: string
}

const pauses = `${backoffDefault.firstMs / 1000}s..${backoffDefault.longestMs / 60_000}min`
const keepHours = keepMsDefault / 3_600_000

/**
 * All options of jobs, queues and workers. Command-line flags and the fields of stored records
 * follow the order of these rows.
 */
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
