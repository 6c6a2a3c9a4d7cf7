/**
 * The errors of job queues.
 */
import * as Cause from "effect/Cause"
import * as Schema from "effect/Schema"
import { errorMax } from "../../kv/jobs/JobMoves.ts"

const named = ({ id, queue }: { readonly id: string; readonly queue: string }): string =>
  `job ${JSON.stringify(id)} of queue ${JSON.stringify(queue)}`

/** Removes the stack of an error that begins in Titan, because a queue stores errors with it. */
export const withoutStack = <E extends Error>(error: E): E => {
  error.stack = `${error.name}: ${error.message}`
  return error
}

/** Returns the error of an attempt as text. Reading an error can throw another one. */
export const errorText = (cause: Cause.Cause<unknown>): string => {
  try {
    return Cause.pretty(cause).slice(0, errorMax).toWellFormed()
  } catch {
    return "the attempt has failed with an error that throws when it is read; check its message and its toString"
  }
}

/**
 * The job has failed in all its attempts. `error` is the last error, with its stack, which the
 * message leaves out.
 *
 * @category errors
 * @since 0.2.0
 */
export class JobFailed extends Schema.TaggedError<JobFailed>()("JobFailed", {
  queue: Schema.String,
  id: Schema.String,
  attempts: Schema.Int,
  error: Schema.String
}) {
  override get message(): string {
    const attempts = this.attempts === 1 ? "1 attempt" : `${this.attempts} attempts`
    return `${named(this)} has failed after ${attempts}: ${this.error.split("\n", 1)[0]}`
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
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `not applied: there is no ${
      named(this)
    }. It was never added, it was removed, or it was completed and its record is gone. Add jobs with the option keep, such as "1 hour", to find them for so long after their end`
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
    return `not applied: ${named(this)} is running; try again when this attempt has ended`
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
 * Fail with this error, or throw it, if further attempts of a job would fail too, for example
 * because its address is invalid. The job is not tried again.
 *
 * @category errors
 * @since 0.2.0
 */
export class Unrecoverable extends Error {
  readonly _tag = "Unrecoverable"
  override readonly name = "Unrecoverable"
}

/** The schema of a worker refuses a job. A worker with another version of it may know the job. */
export class Declined extends Unrecoverable {}
