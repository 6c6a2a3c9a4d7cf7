/**
 * Programs that share a queue, on a cluster in simulated time.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import type * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import * as Queue from "../../../src/features/queue/PersistedQueueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { type RaftClient, subscribe } from "../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

type Services = PersistedQueue.PersistedQueueFactory | PersistedQueue.PersistedQueueStore

export interface QueueOptions {
  readonly name?: string
  readonly maxAttempts?: number
  readonly retrySchedule?: Schedule.Schedule<unknown, number>
}

/** A program with its own lease. */
export class Program {
  readonly #context: Context.Context<Services>
  readonly link: Link

  constructor(context: Context.Context<Services>, link: Link) {
    this.#context = context
    this.link = link
  }

  get store(): PersistedQueue.PersistedQueueStore["Service"] {
    return Context.get(this.#context, PersistedQueue.PersistedQueueStore)
  }

  queue<S extends Schema.Codec<unknown, unknown>>(schema: S, { name = "jobs", ...options }: QueueOptions = {}) {
    return Context.get(this.#context, PersistedQueue.PersistedQueueFactory).make({ name, schema, ...options })
  }

  /** A queue of texts. */
  texts(options?: QueueOptions) {
    return this.queue(Schema.String, options)
  }
}

/** The connection of a program to the cluster. */
export class Link {
  readonly #latch = Latch.makeUnsafe(true)
  /** The number of commands that the program has sent. */
  writes = 0

  /** Holds back every message. */
  cut(): void {
    this.#latch.closeUnsafe()
  }

  restore(): void {
    this.#latch.openUnsafe()
  }

  over(client: RaftClient["Service"]): RaftClient["Service"] {
    const pass = <A, E>(request: Effect.Effect<A, E>) =>
      Effect.andThen(this.#latch.await, Effect.tap(request, () => this.#latch.await))
    return {
      ...client,
      propose: (command) => {
        this.writes++
        return pass(client.propose(command))
      },
      read: (query, options) => pass(client.read(query, options)),
      subscribe: (request, options) => Stream.tap(subscribe(client, request, options), () => this.#latch.await)
    }
  }
}

/** Starts a program that ends with the scope. */
export const startProgram = (client: RaftClient["Service"], link = new Link()) =>
  PersistedQueue.layer.pipe(
    Layer.provideMerge(Queue.layerPersistedQueueStore({ ttl: "10 seconds" })),
    Layer.provide(Layer.succeed(KeyValueClient.KeyValueClient, KeyValueClient.make(link.over(client)))),
    Layer.fresh,
    Layer.build,
    Effect.map((context) => new Program(context, link))
  )

export interface ClusterOptions extends KeyValueStore.Limits {
  /** One server simulates long times faster. Default: 3. */
  readonly size?: number
}

/** Starts a cluster. Its programs end with the test. */
export const startCluster = Effect.fnUntraced(
  function*(seed: number = 1, { size = 3, ...limits }: ClusterOptions = {}) {
    // A test cluster limits values like a server if it recognizes the store's layer. It doesn't
    // recognize a fresh copy, so that tests can reach the queue's own limits.
    const stateMachine = Layer.fresh(KeyValueStore.layerWithLimits(limits))
    const cluster = yield* TestCluster.make({ size, stateMachine, seed })
    yield* TestClock.adjust("2 seconds")
    const store = KeyValueClient.make(cluster.client)
    const program = TestCluster.whileTimePasses(Effect.suspend(() => startProgram(cluster.client)))
    const run = <A, E>(effect: Effect.Effect<A, E, KeyValueClient.KeyValueClient>) =>
      TestCluster.whileTimePasses(Effect.provideService(effect, KeyValueClient.KeyValueClient, store))
    return { cluster, store, program, run }
  }
)

/** Starts a cluster. Each queue belongs to a program of its own. */
export const startQueuesWith = Effect.fnUntraced(function*(given: ClusterOptions) {
  const { cluster, store } = yield* startCluster(1, given)
  const queue = <B = unknown>(options: Partial<JobQueue.Options<string, B>> = {}) =>
    Effect.provideService(
      JobQueue.make({ name: "jobs", payload: Schema.String, ...options }),
      KeyValueClient.KeyValueClient,
      KeyValueClient.make(cluster.client)
    )
  return { cluster, store, queue }
})

export const startQueues = startQueuesWith({})

/** Puts keys below `filler/` until the store has no room for a single byte. */
export const fill = Effect.fnUntraced(function*(store: KeyValueClient.Service) {
  for (const bytes of [1 << 16, 1 << 12, 1 << 8, 1]) {
    for (let i = 0; (yield* Effect.exit(store.put(`filler/${bytes}/${i}`, "x".repeat(bytes))))._tag === "Success";) i++
  }
})

/** Returns the queue of a program whose connection can be cut. */
export const queueOver = (client: RaftClient["Service"], link = new Link()) =>
  Effect.provideService(
    JobQueue.make<string, void>({ name: "jobs" }),
    KeyValueClient.KeyValueClient,
    KeyValueClient.make(link.over(client))
  )

/** Runs an effect until the test ends. */
export const inBackground = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  TestCluster.whileTimePasses(Effect.forkScoped(effect))
