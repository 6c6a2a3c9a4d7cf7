/**
 * The parts of a version of Titan that simulated queues use, and a client of the queue on top of
 * them.
 */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as KeyValueStore from "../../../../../src/features/KeyValueStore.ts"
import * as Persistence from "../../../../../src/features/persistence/Persistence.ts"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import * as TestHooks from "../../../../../src/services/time/TestHooks.ts"
import { levelMax } from "../../../../../src/support/Features.ts"
import type { Program } from "../../../../../src/testing/programs/Program.ts"

export interface Version {
  /** The highest feature level of its servers. */
  readonly level: number
  readonly KeyValueClient: typeof KeyValueClient
  readonly KeyValueStore: typeof KeyValueStore
  readonly Persistence: typeof Persistence
  readonly Txn: typeof Txn
  readonly JobQueue: typeof JobQueue
}

export const current: Version = { level: levelMax, JobQueue, KeyValueClient, KeyValueStore, Persistence, Txn }

/**
 * A process counts the jobs that it adds in transactions. Once that number exceeds
 * those of all other jobs, their order no longer depends on the runs before.
 */
export const countJobs = (count: () => unknown): void => {
  for (let i = 0; i < 1000; i++) count()
}

countJobs(TestHooks.none.serial)

export const queueName = "a"

/**
 * More than workers can fail or die. So a job without a limit of its own must be done in the end.
 */
export const attemptsMax = 100

export const backoffMs = 200

/** The settings that all programs of a run share. */
export interface Settings {
  readonly ttl: number
  readonly groupLimit: number
  /** True if only the jobs carry `groupLimit`. */
  readonly isGroupLimitOfJobs?: boolean
  /** The limit of the workers that know limits. */
  readonly limit?: { readonly jobs: number; readonly per: number } | undefined
}

export interface Client {
  readonly version: Version
  readonly store: KeyValueClient.Service
  /** Absent if the program uses Effect's `PersistedQueue`. */
  readonly queue?: JobQueue.JobQueue<string, string>
  readonly add: (name: string, options: JobQueue.AddOptions) => Effect.Effect<unknown, unknown>
  readonly work: (
    /** Only a `JobQueue` passes the job. */
    perform: (name: string, job?: JobQueue.RunningJob) => Effect.Effect<string, unknown>,
    concurrency: number
  ) => Effect.Effect<void, unknown>
}

/** Returns a client that uses `JobQueue`. */
export const jobQueue = Effect.fnUntraced(
  function*(version: Version, program: Program, { groupLimit, isGroupLimitOfJobs, limit, ttl }: Settings) {
    const store = version.KeyValueClient.make(program.client)
    const open = (options: { readonly groupLimit?: number }) =>
      version.JobQueue.make<string, string>({ name: queueName, ...options }).pipe(
        Effect.provideService(version.KeyValueClient.KeyValueClient, store)
      )
    const queue = yield* open({ groupLimit })
    const worked = isGroupLimitOfJobs === true ? yield* open({}) : queue
    const options = { attempts: attemptsMax, backoff: backoffMs, finishWithin: program.draws.pick([0, 2000]), ttl }
    return {
      version,
      store,
      queue,
      add: (name, options) => queue.add(name, options),
      work: (perform, concurrency) => worked.work(perform, { ...options, concurrency, limit })
    } satisfies Client
  }
)

/** Returns a client that uses Effect's `PersistedQueue`. */
export const persistedQueue = Effect.fnUntraced(function*(version: Version, program: Program, { ttl }: Settings) {
  const store = version.KeyValueClient.make(program.client)
  const services = yield* Layer.build(PersistedQueue.layer.pipe(
    Layer.provideMerge(version.Persistence.layerPersistedQueueStore({ ttl })),
    Layer.provide(Layer.succeed(version.KeyValueClient.KeyValueClient, store)),
    Layer.fresh
  ))
  const queue = yield* Context.get(services, PersistedQueue.PersistedQueueFactory).make({
    name: queueName,
    schema: Schema.String,
    maxAttempts: attemptsMax,
    retrySchedule: Schedule.spaced(backoffMs)
  })
  const { offer } = Context.get(services, PersistedQueue.PersistedQueueStore)
  return {
    version,
    store,
    // The queue would make ids that no seed decides.
    add: (name, { delay, id }) =>
      offer({
        name: queueName,
        id: name,
        element: name,
        isCustomId: id !== undefined,
        delay: typeof delay === "number" ? Duration.millis(delay) : undefined
      }),
    work: (perform, concurrency) =>
      Effect.all(
        Array.from({ length: concurrency }, () => Effect.forever(Effect.ignore(queue.take((name) => perform(name))))),
        {
          concurrency: "unbounded",
          discard: true
        }
      )
  } satisfies Client
})
