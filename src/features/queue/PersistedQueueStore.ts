/** A store for Effect's `PersistedQueue`. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import { PersistedQueueError, PersistedQueueStore } from "effect/persistence/PersistedQueue"
import * as RcMap from "effect/RcMap"
import * as Result from "effect/Result"
import type * as Tracer from "effect/Tracer"
import { briefly } from "../../layers/kv/client/ShutdownDeadline.ts"
import * as KeyValueClient from "../../layers/kv/KeyValueClient.ts"
import { layerPer } from "../../services/composition/LayerPerService.ts"
import * as RepeatedCallback from "../../services/machine/requests/RepeatedCallback.ts"
import type * as Durations from "../../services/options/Durations.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import { shown } from "../expiring-state/ErrorMessages.ts"
import * as Adder from "./client/adding/AddJob.ts"
import type { Ending, HeldJob } from "./client/HeldJobs.ts"
import * as Spans from "./client/JobSpans.ts"
import { LeaderClock } from "./client/LeaderClock.ts"
import { cleanup } from "./client/managing/RetryAndRemove.ts"
import { toMs } from "./client/OptionChecks.ts"
import { QueueClient } from "./client/QueueClient.ts"
import { delayed, explain, jittered, ownPauseMs, pauseMs } from "./client/RetryBackoff.ts"
import { QueueWorker } from "./client/working/QueueWorker.ts"
import { backoffDefault } from "./model/Limits.ts"
import { textOf, wholeAttempts } from "./model/QueueRecords.ts"

/**
 * Options of the queue store.
 *
 * @category options
 * @since 0.2.0
 */
export interface PersistedQueueStoreOptions {
  /**
   * The time after which the jobs of a dead process run elsewhere. A process that is blocked for
   * longer loses its jobs too. Default: 30 seconds.
   */
  readonly ttl?: Durations.Input
}

/** Returns the decoding error if `PersistedQueue` reports that its schema refused the element. */
const undecodable = (cause: Cause.Cause<unknown>): Cause.Cause<unknown> | undefined => {
  for (const reason of cause.reasons) {
    const error: unknown = Cause.isFailReason(reason) ? reason.error : undefined
    if (typeof error !== "object" || error === null) continue
    if (Reflect.get(error, "_tag") !== "~effect/persistence/PersistedQueue/DeadLetter") continue
    const inner: unknown = Reflect.get(error, "cause")
    return Cause.isCause(inner) ? inner : cause
  }
  return undefined
}

const toError = (action: string) => (error: unknown): PersistedQueueError =>
  new PersistedQueueError({
    message: `${action}: ${error instanceof Error ? error.message : String(error)}`,
    cause: error
  })

type TakeOptions = Parameters<PersistedQueueStore["Service"]["take"]>[0]

const outcomeOf = Effect.fnUntraced(function*(
  queue: QueueClient,
  { header }: HeldJob,
  exit: Exit.Exit<unknown, unknown>,
  { maxAttempts, retryDelay }: TakeOptions
): Effect.fn.Return<Ending> {
  if (exit._tag === "Success") return { _tag: "Completed" }
  const { attempts, options } = header
  // Catch exceptions here and below. The attempt must end even if the program's error throws when
  // it is read, or if the program's retry schedule throws.
  const dead = Result.getOrUndefined(Result.try(() => undecodable(exit.cause)))
  if (dead === undefined && Cause.hasInterruptsOnly(exit.cause)) return { _tag: "Released", isCounted: false }
  const { error, ...explained } = explain(dead ?? exit.cause)
  if (dead !== undefined || attempts >= (options?.attempts ?? maxAttempts)) {
    return { _tag: "Failed", error, ...explained }
  }
  const pause = yield* Effect.exit(retryDelay(attempts))
  const usualMs = ownPauseMs(header)
    ?? (pause._tag === "Success" ? Duration.toMillis(pause.value) : pauseMs(backoffDefault, attempts))
  const delayMs = yield* jittered(queue, usualMs, options)
  if (delayMs <= 0) return { _tag: "Released", isCounted: true, ...explained }
  return { ...yield* delayed(queue, delayMs, error), ...explained }
})

const makeStore = Effect.fnUntraced(function*({ ttl }: PersistedQueueStoreOptions) {
  const store = yield* KeyValueClient.KeyValueClient
  const clock = new LeaderClock(store, yield* Clock.Clock)
  const workers = yield* RcMap.make({
    lookup: (name: string) =>
      Effect.flatMap(QueueClient.make(store, clock, name), (queue) => QueueWorker.make(queue, { ttl })),
    idleTimeToLive: "30 seconds"
  })
  const take = (options: TakeOptions): ReturnType<PersistedQueueStore["Service"]["take"]> =>
    Effect.uninterruptibleMask(Effect.fnUntraced(function*(restore) {
      const worker = yield* Effect.mapError(RcMap.get(workers, options.name), toError("no job was taken"))
      for (;;) {
        const job = yield* worker.jobs.take(wholeAttempts(options.maxAttempts), restore)
        const element = Result.try(() => Adder.parsePayload(textOf(job.payload)))
        if (Result.isSuccess(element)) {
          // Begin the span of the attempt. The work's own spans don't become its children, because
          // `PersistedQueue` runs the work itself, outside this code.
          const span = yield* Effect.withFiber((fiber): Effect.Effect<Tracer.Span | undefined> =>
            Spans.beginAttempt(fiber, options.name, job) ?? Effect.undefined
          )
          yield* Effect.addFinalizer((exit) =>
            Effect.flatMap(
              Effect.onExit(
                outcomeOf(worker.queue, job, exit, options),
                (ended) => span === undefined ? Effect.void : Spans.endAttempt(span, ended)
              ),
              (outcome) =>
                // Wait only briefly for the attempt's outcome to be stored. The worker keeps
                // retrying in the background.
                briefly(
                  store,
                  Effect.interruptible(Deferred.await(worker.jobs.end(job, outcome, options.maxAttempts > 1)))
                )
            )
          )
          return { id: job.id, attempts: job.header.attempts, element: element.success }
        }
        worker.jobs.end(job, { _tag: "Failed", ...explain(Cause.die(element.failure)) })
      }
    }))
  return PersistedQueueStore.of({
    offer: ({ deduplicate, delay, element, id, isCustomId, name }) =>
      Effect.gen(function*() {
        const queue = yield* QueueClient.make(store, clock, name)
        const payload = JSON.stringify(element) ?? ""
        const delayMs = delay && toMs(delay)
        const job = { id: id.toWellFormed(), payload, isCustomId, delayMs, replaces: deduplicate === "untilExecuted" }
        yield* queue.add([yield* Adder.toNewJob(queue, job)])
        return job
      }).pipe(
        (adding) => Spans.producing("send", name, adding),
        RepeatedCallback.guard,
        Effect.asVoid,
        Effect.mapError(toError(`job ${shown(id)} was not added to queue ${shown(name)}`))
      ),
    take,
    cleanup: (options) => Effect.mapError(cleanup(store, clock, options), toError("old jobs were not removed"))
  })
})

/**
 * Provides the store of Effect's `PersistedQueue`. Its jobs are on every server of the cluster.
 *
 * **Details**
 *
 * If the process dies, other workers get its jobs when its lease ends. A new job wakes one waiting
 * process.
 *
 * - `take` runs one job; repeat it with `Effect.forever(Effect.ignore(…))`. `retrySchedule` sets
 *   the pauses between attempts, but a job that was added with its own `attempts` or `backoff`, as
 *   `JobQueue` allows, uses those. The work is not interrupted if its worker loses the job.
 * - With `deduplicate: "untilExecuted"`, an id is free once its job has ended. Otherwise a record
 *   of about 140 bytes remains until `PersistedQueue.layerCleanup()` removes it, by default after
 *   30 days. With the option `failedTimeToLive`, that layer also deletes failed jobs, except the
 *   children of flows.
 * - `Persistence.countJobs`, `failedJobs`, `retryJob` and `deleteJob` manage failed jobs.
 *
 * **Example** (Sending emails in the background)
 *
 * ```ts
 * import { Console, Effect, Layer, Schema } from "effect"
 * import { PersistedQueue } from "effect/persistence"
 * import { KeyValueClient, Persistence, RaftClientHttp } from "titan-raft"
 *
 * const Live = PersistedQueue.layer.pipe(
 *   Layer.provide(Persistence.layerPersistedQueueStore()),
 *   Layer.provide(KeyValueClient.KeyValueClient.layer),
 *   Layer.provide(RaftClientHttp.layer({ endpoints: ["http://127.0.0.1:7101"] }))
 * )
 *
 * const program = Effect.gen(function*() {
 *   const emails = yield* PersistedQueue.make({ name: "emails", schema: Schema.String })
 *   yield* emails.offer("ada@example.org", { id: "welcome-ada" })
 *   yield* emails.take((to) => Console.log(`sent to ${to}`))
 * }).pipe(Effect.provide(Live))
 * ```
 *
 * @see `failedJobs` for jobs that have failed in all their attempts
 * @category layers
 * @since 0.2.0
 */
export const layerPersistedQueueStore = (
  options: PersistedQueueStoreOptions = {}
): Layer.Layer<PersistedQueueStore, never, KeyValueClient.KeyValueClient> =>
  layerPer(KeyValueClient.KeyValueClient, () =>
    Layer.effect(
      PersistedQueueStore,
      KnownOptions.refused(options, { ttl: true }, "the store of queues") ?? makeStore(options)
    ))

export * from "./client/PersistedQueueAdmin.ts"
