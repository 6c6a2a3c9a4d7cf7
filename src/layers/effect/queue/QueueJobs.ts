/**
 * Counts the jobs of a queue, and lets operators handle those that have failed.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as KeyValueClient from "../../kv/Client.ts"
import { makeKeys, type QueueKeys, splitKey } from "../../kv/jobs/QueueKeys.ts"
import { decodeEnd, decodeFailure } from "../../kv/jobs/QueueRecords.ts"
import * as Txn from "../../kv/Txn.ts"
import { wait } from "./QueueClaims.ts"
import { removeFailed } from "./QueueCleanup.ts"
import { count, idleWorkers, run, wake } from "./QueueWakes.ts"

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

/**
 * Counts the jobs of a queue by their state, all at the same time.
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
  const { results: [waiting, running, delayed, failed] } = yield* run(
    store,
    count(keys.waiting),
    count(keys.running),
    count(keys.delayed),
    count(keys.failed)
  )
  const counts: JobCounts = {
    waiting: waiting.count,
    running: running.count,
    delayed: delayed.count,
    failed: failed.count
  }
  return counts
})

const decodeText = (value: Uint8Array): string => new TextDecoder().decode(value)

const parsed = (text: string): unknown => {
  try {
    return text === "" ? undefined : JSON.parse(text)
  } catch {
    return text
  }
}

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
    return store.scan({ prefix: keys.failed }).pipe(
      Stream.mapEffect(({ key, value }) => {
        const { id, part } = splitKey(keys.failed, key)
        const { attempts, error } = decodeFailure(value)
        return Effect.map(
          store.get(keys.job(id)),
          Option.map((job): FailedJob => ({
            id,
            element: parsed(decodeText(job.value)),
            attempts,
            error,
            failedAt: new Date(Number(part))
          }))
        )
      }, { concurrency: 16 }),
      // Jobs that were deleted since the scan began have no element any more.
      Stream.flatMap((job) => Option.isSome(job) ? Stream.succeed(job.value) : Stream.empty)
    )
  }))

/** Changes a failed job, unless somebody else does so at the same time. */
const change = Effect.fnUntraced(function*(
  queue: string,
  id: string,
  operationsFor: (
    store: KeyValueClient.Service,
    keys: QueueKeys,
    failed: string
  ) => Effect.Effect<ReadonlyArray<Txn.Operation<unknown>>, KeyValueClient.WriteError>
) {
  const store = yield* KeyValueClient.KeyValueClient
  const keys = yield* makeKeys(queue)
  for (;;) {
    const { results: [ended] } = yield* run(store, Txn.get(keys.endOf(id)))
    const end = ended === undefined ? undefined : decodeEnd(ended.value)
    if (ended === undefined || end?.type !== "failed") return yield* new FailedJobNotFound({ queue, id })
    const operations = yield* operationsFor(store, keys, keys.failedAt(end.at, id))
    const { succeeded } = yield* store.txn(Txn.if(Txn.revision(keys.endOf(id)).is(ended.revision)).then(...operations))
    if (succeeded) return
  }
})

/**
 * Adds a failed job to the end of its queue again. Its attempts count from 1.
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
export const retryJob = (queue: string, id: string) =>
  change(
    queue,
    id,
    Effect.fnUntraced(function*(store, keys, failed) {
      const { results: [letter, idle], revision } = yield* run(store, Txn.get(failed), idleWorkers(keys))
      if (letter === undefined) return []
      const { error: _, ...ticket } = decodeFailure(letter.value)
      const waiting = wait(keys, id, { ...ticket, attempts: 0 }, revision, 0)
      return [Txn.delete(failed), Txn.delete(keys.endOf(id)), waiting, yield* wake(keys, idle)]
    })
  )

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
export const deleteJob = (queue: string, id: string) =>
  change(queue, id, (_, keys, failed) => Effect.succeed([removeFailed(keys, failed)]))
