/** The errors of job queues. */
import * as Schema from "effect/Schema"
import * as Arguments from "../../../layers/kv/Arguments.ts"
import * as ErrorIdentity from "../../../services/errors/ErrorIdentity.ts"
import * as Durations from "../../../services/options/Durations.ts"
import * as KnownOptions from "../../../services/options/KnownOptions.ts"
import { counted } from "../../../services/text/Wording.ts"
import type { AttemptError, JobError } from "../model/AttemptErrors.ts"

export const named = ({ id, queue }: { readonly id: string; readonly queue: string }): string =>
  `job ${JSON.stringify(id)} of queue ${JSON.stringify(queue)}`

/**
 * Removes the stack of an error that Titan itself creates. A queue stores a job's error with its
 * stack, and the stack of such an error would show only Titan's internals.
 */
export const withoutStack = <E extends Error>(error: E): E => {
  error.stack = `${error.name}: ${error.message}`
  return error
}

const errorFields = {
  tag: Schema.String,
  message: Schema.String,
  fields: Schema.Record(Schema.String, Schema.Unknown),
  cause: Schema.optionalKey(Schema.suspend((): Schema.Codec<JobError> => jobError)),
  step: Schema.optionalKey(Schema.String)
}

const jobError: Schema.Codec<JobError> = Schema.Struct(errorFields)

export const attemptError: Schema.Codec<AttemptError> = Schema.Struct({
  attempt: Schema.Int,
  at: Schema.Date,
  ...errorFields
})

/** Returns the step in which the last of these attempts has failed. */
export const failedStep = (attempts: number, errors: ReadonlyArray<AttemptError> | undefined): string | undefined => {
  const last = errors?.at(-1)
  return last?.attempt === attempts ? last.step : undefined
}

/**
 * The job has failed in all its attempts. `error` is the text of the last error, including the
 * stack, which `message` leaves out. `errors` has the errors of the job's attempts as data, the
 * oldest first. `step` names the step whose error has ended the last attempt, if any.
 *
 * @category errors
 * @since 0.2.0
 */
export class JobFailed extends Schema.TaggedError<JobFailed>()("JobFailed", {
  queue: Schema.String,
  id: Schema.String,
  attempts: Schema.Int,
  error: Schema.String,
  errors: Schema.optionalKey(Schema.Array(attemptError)),
  step: Schema.optionalKey(Schema.String)
}) {
  override get message(): string {
    const after = this.attempts === 0 ? "" : ` after ${counted(this.attempts, "attempt")}`
    const step = this.step ?? failedStep(this.attempts, this.errors)
    const where = step === undefined ? "" : ` in step ${JSON.stringify(step)}`
    return `${named(this)} has failed${where}${after}: ${this.error.split("\n", 1)[0]}`
  }
}

/**
 * The queue has no such job, and no record of it.
 *
 * @category errors
 * @since 0.2.0
 */
export class JobNotFound extends Schema.TaggedError<JobNotFound>()("JobNotFound", {
  queue: Schema.String,
  id: Schema.String,
  /** True if the queue's method `run` added the job, and the job was then cancelled or removed. */
  isRemoved: Schema.optionalKey(Schema.Boolean),
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    if (this.isRemoved === true) {
      return `${named(this)} was cancelled or removed, so it has no result; it may have begun`
    }
    return `not applied: there is no ${
      named(this)
    }. It was never added, it was cancelled or removed, or it was completed and its record is gone. Add jobs with the option keep, such as "1 hour", to find them for so long after their end`
  }
}

/**
 * The job is running, and can't be removed or started now.
 *
 * @category errors
 * @since 0.2.0
 */
export class JobRunning extends Schema.TaggedError<JobRunning>()("JobRunning", {
  queue: Schema.String,
  id: Schema.String,
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `not applied: ${named(this)} is running; try again when this attempt has ended, or cancel the job`
  }
}

/**
 * The queue has running jobs, and was not deleted.
 *
 * @category errors
 * @since 0.2.0
 */
export class QueueBusy extends Schema.TaggedError<QueueBusy>()("QueueBusy", {
  queue: Schema.String,
  running: Schema.Int,
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `not applied: queue ${JSON.stringify(this.queue)} has ${
      counted(this.running, "running job")
    }; pause it and wait, or delete it with force`
  }
}

/**
 * `addMany` has failed partway, with the error `cause`. `added` lists the jobs at the start of the
 * list that are in the queue. `uncertain` has the ids of the next jobs, which may have been added.
 * The rest was not added.
 *
 * @category errors
 * @since 0.2.0
 */
export class PartlyAdded extends Schema.TaggedError<PartlyAdded>()("PartlyAdded", {
  queue: Schema.String,
  added: Schema.Array(Schema.Struct({ id: Schema.String, isNew: Schema.Boolean })),
  uncertain: Schema.Array(Schema.String),
  cause: Schema.Defect(),
  outcome: Schema.tag("unknown")
}) {
  override get message(): string {
    const perhaps = this.uncertain.length === 0 ? "" : `, and perhaps the next ${this.uncertain.length}`
    const reason = this.cause instanceof Error ? this.cause.message : String(this.cause)
    return `queue ${JSON.stringify(this.queue)} has the first ${this.added.length} jobs of the list${perhaps}. `
      + `Add the others again; jobs with an id are never added twice. The next request has failed: ${reason}`
  }
}

/**
 * An attempt has taken longer than the job's `timeLimit`.
 *
 * @category errors
 * @since 0.2.0
 */
export class JobTimedOut extends Schema.TaggedError<JobTimedOut>()("JobTimedOut", { timeLimitMs: Schema.Finite }) {
  override get message(): string {
    return `the attempt was ended after its time limit of ${this.timeLimitMs} ms`
  }
}

/**
 * The abort reason of a job's `signal` if its worker has lost the job: another worker has taken it
 * over, or somebody has cancelled or deleted it.
 *
 * @category errors
 * @since 0.2.0
 */
export class JobLost extends Schema.TaggedError<JobLost>()("JobLost", { queue: Schema.String, id: Schema.String }) {
  override get message(): string {
    return `this worker has lost ${
      named(this)
    }, because the job was cancelled or deleted, or the worker's ttl has passed; stop the work, whose result would be ignored`
  }
}

/**
 * Fail with this error, or throw it, if further attempts of a job would fail too, for example
 * because the email address in its payload is invalid. The job is not tried again.
 *
 * @category errors
 * @since 0.2.0
 */
export class Unrecoverable extends Error {
  readonly _tag = "Unrecoverable"
  override readonly name = "Unrecoverable"
}

type Later = { readonly delay: Durations.Input } | { readonly at: Date | number }

const laterProblem = (given: Later): string | undefined => {
  if (Arguments.options(given) !== undefined || Object.keys(given).length !== 1) {
    return "it takes either { delay: \"1 minute\" } or { at: new Date(…) }"
  }
  if (!("at" in given)) {
    return KnownOptions.problem<{ delay?: unknown; at?: unknown }>(given, { delay: true, at: true }, "it")
      ?? Arguments.duration("delay", given.delay ?? null, "1 minute")
  }
  const isTime = (given.at instanceof Date || typeof given.at === "number") && new Date(given.at).getTime() >= 0
  return isTime ? undefined : `at must be a valid Date, or milliseconds since 1970, but is ${Arguments.shown(given.at)}`
}

/**
 * Fail with this error, or throw it, to run the job again after a `delay`, or `at` a time of the
 * leader's clock. The attempt does not count towards the job's `attempts`. The constructor throws a
 * `TypeError` unless it gets exactly one valid `delay` or `at`.
 *
 * @category errors
 * @since 0.2.0
 */
export class RetryLater extends Error {
  readonly _tag = "RetryLater"
  override readonly name = "RetryLater"
  readonly when: { readonly delayMs: number } | { readonly atMs: number }

  constructor(
    when: { readonly delay: Durations.Input } | { readonly at: Date | number },
    options?: { readonly cause?: unknown }
  ) {
    super("the job asks to run again later", options)
    const problem = laterProblem(when)
    if (problem !== undefined) throw new TypeError(`RetryLater: ${problem}`)
    this.when = "at" in when ? { atMs: Math.ceil(Number(when.at)) } : { delayMs: Durations.toMs(when.delay) }
  }
}

ErrorIdentity.share({
  JobFailed,
  JobLost,
  JobNotFound,
  JobRunning,
  JobTimedOut,
  PartlyAdded,
  QueueBusy,
  RetryLater,
  Unrecoverable
})

/**
 * This worker can't run the job, for example because its schema refuses the payload. A worker with
 * newer code may accept it.
 */
export class Declined extends Unrecoverable {}

ErrorIdentity.share({ Declined })
