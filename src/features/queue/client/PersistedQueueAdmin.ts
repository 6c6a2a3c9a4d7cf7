/** Counts the jobs of a queue, and lets operators handle those that have failed. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"
import * as ErrorIdentity from "../../../services/errors/ErrorIdentity.ts"
import { parsePayload } from "./adding/AddJob.ts"
import * as Lookup from "./lookup/JobLookup.ts"
import { type Change, changeOne } from "./managing/RetryAndRemove.ts"
import { makeKeys } from "./QueueClient.ts"

/**
 * A job that has failed in its last attempt, and is not tried again.
 *
 * @category models
 * @since 0.2.0
 */
export interface FailedJob {
  readonly id: string
  /** The element as JSON, before the schema of the queue decodes it. */
  readonly element: unknown
  /** The number of attempts. */
  readonly attempts: number
  /** The error of the last attempt, with its stack. */
  readonly error: string
  readonly failedAt: Date
}

/**
 * The numbers of jobs in a queue.
 *
 * @category models
 * @since 0.2.0
 */
export interface JobCounts {
  /** Jobs that a worker can take now. */
  readonly waiting: number
  readonly running: number
  /** Jobs that were added with a delay, or that wait for their next attempt. */
  readonly delayed: number
  readonly failed: number
}

/**
 * The queue has no failed job with this id.
 *
 * @category errors
 * @since 0.2.0
 */
export class FailedJobNotFound extends Schema.TaggedError<FailedJobNotFound>()("FailedJobNotFound", {
  queue: Schema.String,
  id: Schema.String,
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `not applied: queue ${JSON.stringify(this.queue)} has no failed job ${
      JSON.stringify(this.id)
    }; failedJobs lists those that it has`
  }
}

ErrorIdentity.share({ FailedJobNotFound })

/**
 * Counts the jobs of a queue by their state. All counts come from one revision of the store.
 *
 * **Example** (Warning about a long queue)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Persistence } from "titan-raft"
 *
 * const check = Effect.gen(function*() {
 *   const { failed, waiting } = yield* Persistence.countJobs("emails")
 *   if (waiting > 1000 || failed > 0) yield* Effect.logWarning(`${waiting} emails wait, ${failed} have failed`)
 * })
 * ```
 *
 * @category jobs
 * @since 0.2.0
 */
export const countJobs = Effect.fnUntraced(function*(queue: string) {
  const store = yield* KeyValueClient.KeyValueClient
  const keys = yield* makeKeys(queue)
  const { delayed, failed, running, waiting } = yield* Lookup.counts(store, keys, [keys.waiting])
  const counts: JobCounts = { waiting, running, delayed, failed }
  return counts
})

const parsed = (text: string): unknown => Result.getOrElse(Result.try(() => parsePayload(text)), () => text)

/**
 * Returns the failed jobs of a queue, the oldest first. Reads them page by page.
 *
 * **Example** (Running all jobs again that failed because a server was down)
 *
 * ```ts
 * import { Effect, Stream } from "effect"
 * import { Persistence } from "titan-raft"
 *
 * const retryAll = Persistence.failedJobs("emails").pipe(
 *   Stream.filter((job) => job.error.includes("ECONNREFUSED")),
 *   Stream.runForEach((job) => Persistence.retryJob("emails", job.id))
 * )
 * ```
 *
 * @category jobs
 * @since 0.2.0
 */
export const failedJobs = (
  queue: string
): Stream.Stream<FailedJob, KeyValueClient.RangeError, KeyValueClient.KeyValueClient> =>
  Stream.unwrap(Effect.gen(function*() {
    const store = yield* KeyValueClient.KeyValueClient
    const keys = yield* makeKeys(queue)
    return Stream.map(
      Lookup.list(store, keys, ["failed"]),
      ({ at = new Date(0), attempts, payload = "", error = "", id }): FailedJob => (
        { id, element: parsed(payload), attempts, error, failedAt: at }
      )
    )
  }))

const change = Effect.fnUntraced(function*(queue: string, id: string, how: Change) {
  const changed = changeOne(yield* KeyValueClient.KeyValueClient, yield* makeKeys(queue), id, how, { only: "failed" })
  yield* Effect.catchTag(changed, ["JobNotFound", "JobRunning"], () => new FailedJobNotFound({ queue, id }))
})

/**
 * Adds a failed job to the end of its queue again. Its attempts are counted from 1 again.
 *
 * **Example** (Running a job again, if it still exists)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Persistence } from "titan-raft"
 *
 * const retry = Persistence.retryJob("emails", "welcome-ada").pipe(
 *   Effect.catchTag("FailedJobNotFound", ({ message }) => Effect.logInfo(message))
 * )
 * ```
 *
 * @category jobs
 * @since 0.2.0
 */
export const retryJob = (queue: string, id: string) => change(queue, id, "retry")

/**
 * Deletes a failed job. Its id can then be used for another job.
 *
 * **Example** (Deleting jobs that failed more than a week ago)
 *
 * ```ts
 * import { DateTime, Effect, Stream } from "effect"
 * import { Persistence } from "titan-raft"
 *
 * const deleteOld = Effect.gen(function*() {
 *   const limit = DateTime.toDate(DateTime.subtract(yield* DateTime.now, { weeks: 1 }))
 *   yield* Persistence.failedJobs("emails").pipe(
 *     Stream.takeWhile((job) => job.failedAt < limit),
 *     Stream.runForEach((job) => Persistence.deleteJob("emails", job.id))
 *   )
 * })
 * ```
 *
 * @category jobs
 * @since 0.2.0
 */
export const deleteJob = (queue: string, id: string) => change(queue, id, "remove")
