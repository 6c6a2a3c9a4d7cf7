/**
 * A store for Effect's `PersistedQueue`.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import { PersistedQueueError, PersistedQueueStore } from "effect/persistence/PersistedQueue"
import * as Result from "effect/Result"
import type * as Durations from "../../../services/Durations.ts"
import * as KnownOptions from "../../../services/KnownOptions.ts"
import * as KeyValueClient from "../../kv/Client.ts"
import { makeKeys } from "../../kv/jobs/QueueKeys.ts"
import { LeaderClock } from "../LeaderClock.ts"
import * as Claims from "./QueueClaims.ts"
import { cleanup } from "./QueueCleanup.ts"
import * as Offers from "./QueueOffers.ts"
import type { QueueTakers } from "./QueueTakers.ts"
import * as Workers from "./QueueWorkers.ts"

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

/** The signal of `PersistedQueue` for an element that its schema can't decode. */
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

const shownMax = 60

const shown = (text: string): string => JSON.stringify(text.length > shownMax ? `${text.slice(0, shownMax)}…` : text)

const toError = (action: string) => (error: unknown): PersistedQueueError =>
  new PersistedQueueError({
    message: `${action}: ${error instanceof Error ? error.message : String(error)}`,
    cause: error
  })

const parse = (element: Uint8Array): Result.Result<unknown, unknown> =>
  Result.try(() => element.length === 0 ? undefined : JSON.parse(new TextDecoder().decode(element)))

type TakeOptions = Parameters<PersistedQueueStore["Service"]["take"]>[0]

/** Stores how an attempt has ended. */
const end = Effect.fnUntraced(function*(
  clock: LeaderClock,
  takers: QueueTakers,
  job: Claims.Taken,
  exit: Exit.Exit<unknown, unknown>,
  { maxAttempts, retryDelay }: TakeOptions
) {
  const { id, keys, ticket } = job
  if (exit._tag === "Success") {
    const at = yield* clock.nowMs
    const ending = Claims.complete(job, ticket.isCustomId ? { type: "completed", at } : undefined)
    return yield* takers.end(
      job,
      Effect.succeed(ending),
      // A full store accepts only deletions.
      (error) => Claims.isStoreFull(error) ? Effect.succeed(Claims.complete(job)) : undefined
    )
  }
  const dead = undecodable(exit.cause)
  if (dead === undefined && Cause.hasInterruptsOnly(exit.cause)) return yield* takers.release(job)
  const { attempts } = ticket
  if (dead !== undefined || attempts >= maxAttempts) {
    const letter = Claims.bury(keys, id, ticket, Cause.pretty(dead ?? exit.cause), yield* clock.nowMs)
    return yield* takers.end(job, Effect.succeed(letter))
  }
  const delayMs = Duration.toMillis(yield* retryDelay(attempts))
  if (delayMs <= 0) return yield* takers.release(job, attempts)
  const again = Claims.retryAt(job, yield* clock.after(delayMs), delayMs, Cause.pretty(exit.cause))
  return yield* takers.end(job, Effect.succeed(again))
})

const makeStore = Effect.fnUntraced(function*({ ttl }: PersistedQueueStoreOptions) {
  const store = yield* KeyValueClient.KeyValueClient
  const clock = new LeaderClock(store, yield* Clock.Clock)
  const takersOf = yield* Workers.make(store, clock, { ttl })
  const offer = Offers.make(store, clock)
  const take = (options: TakeOptions): ReturnType<PersistedQueueStore["Service"]["take"]> =>
    Effect.uninterruptibleMask(Effect.fnUntraced(function*(restore) {
      yield* Effect.mapError(makeKeys(options.name), toError("no job was taken"))
      const takers = yield* takersOf(options.name)
      for (;;) {
        const job = yield* takers.take(options.maxAttempts, restore)
        const { attempts } = job.ticket
        const element = parse(job.element)
        if (Result.isSuccess(element)) {
          yield* Effect.addFinalizer((exit) => end(clock, takers, job, exit, options))
          return { id: job.id, attempts, element: element.success }
        }
        yield* end(clock, takers, job, Exit.die(element.failure), { ...options, maxAttempts: attempts })
      }
    }))
  return PersistedQueueStore.of({
    offer: ({ name, ...job }) =>
      Effect.mapError(
        Effect.flatMap(makeKeys(name), (keys) => offer(keys, { ...job, id: job.id.toWellFormed() })),
        toError(`job ${shown(job.id)} was not added to queue ${shown(name)}`)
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
 * All queues of the layer share one lease. If the process dies, other workers get its jobs when the
 * lease ends. A new job wakes one waiting process.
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
  Layer.effect(
    PersistedQueueStore,
    KnownOptions.refused(options, { ttl: true }, "the store of queues") ?? makeStore(options)
  )

export {
  countJobs,
  deleteJob,
  type FailedJob,
  FailedJobNotFound,
  failedJobs,
  type JobCounts,
  retryJob
} from "./QueueJobs.ts"
