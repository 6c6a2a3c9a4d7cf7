/**
 * Sends jobs to the workers that are connected to this server, and wakes idle ones for jobs that
 * wait. A worker that has missed a message finds its jobs by reading its keys below `running`.
 * `DispatchRules.ts` decides which jobs a worker gets.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as ByteKeys from "../../../layers/kv/store/ByteKeys.ts"
import type { ByteKey } from "../../../layers/kv/store/ChangeLog.ts"
import type { News } from "../../../layers/kv/store/JobIndex.ts"
import type { LocalStore } from "../../../layers/kv/store/LocalStore.ts"
import { deliveries } from "../model/JobCodecs.ts"
import { type Delivery, type DispatchedJob, toCommands } from "../model/JobCommands.ts"
import { keysOf, type QueueKeys, rootOf, splitKey } from "../model/QueueKeys.ts"
import * as Suspects from "../model/rules/CrashRules.ts"
import * as RateLimits from "../model/rules/RateLimitRules.ts"
import { keysIn } from "./JobExecution.ts"

/** If a woken worker has not asked for jobs after this time, the next worker is woken. */
const answerMs = 200

interface Subscriber {
  readonly messages: Queue.Queue<Delivery, Cause.Done>
  readonly later: (effect: Effect.Effect<void>) => void
}

interface Workers {
  readonly keys: QueueKeys
  readonly all: Map<string, Subscriber>
  /** The number of jobs that each idle worker can take, the longest idle first. */
  readonly idle: Map<string, number>
  /**
   * The workers that were woken and are about to ask for jobs, each with the number that it can
   * take.
   */
  readonly woken: Map<string, { readonly room: number }>
}

export class WorkerConnections {
  readonly #store: LocalStore
  readonly #queues = new Map<string, Workers>()
  /**
   * The queues with *suspects*: jobs that run again after a crash (`CrashRules.ts`). Such a job may
   * be waiting for a suspect of another queue to end.
   */
  readonly #withSuspects = new Set<ByteKey>()
  /**
   * Called with the keys of a queue when one of its workers disconnects. It is set only while this
   * server leads.
   */
  onLeft: ((keys: QueueKeys) => void) | undefined

  constructor(store: LocalStore) {
    this.#store = store
    store.onJobs((news) => news === undefined ? this.endAll() : this.#publish(news))
  }

  has(root: string, worker: string): boolean {
    return this.#queues.get(root)?.all.has(worker) === true
  }

  /** Ends all subscriptions, so that the workers connect again. */
  endAll(): void {
    for (const { all } of this.#queues.values()) for (const { messages } of all.values()) Queue.endUnsafe(messages)
  }

  #send({ messages }: Subscriber, jobs: ReadonlyArray<DispatchedJob>, isWoken: boolean = false): void {
    Queue.offerUnsafe(messages, { jobs, isWoken, isLeading: this.onLeft !== undefined })
  }

  /** Ends the subscription of a worker that has lost a job, so that it reads its jobs again. */
  #tellLoss(key: string): void {
    const workers = this.#queues.get(rootOf(key))
    const subscriber = workers?.all.get(splitKey(workers.keys.running, key).part)
    if (subscriber !== undefined) Queue.endUnsafe(subscriber.messages)
  }

  #publish({ lost, offering, served, unmarked }: News): void {
    if (this.#queues.size === 0) return
    if (unmarked + lost.length > 0) {
      for (const root of this.#withSuspects) offering.add(root)
      this.#withSuspects.clear()
    }
    for (const { jobs, room, root, worker } of served) {
      const workers = this.#queues.get(root)
      const subscriber = workers?.all.get(worker)
      if (workers === undefined || subscriber === undefined) continue
      // Split the jobs, so that no message carries more bytes of payloads than a command may.
      for (const part of toCommands(jobs, ({ payload }) => payload.length, () => 0)) this.#send(subscriber, part)
      workers.woken.delete(worker)
      workers.idle.delete(worker)
      if (room > 0) workers.idle.set(worker, room)
      offering.add(ByteKeys.ofText(root))
    }
    for (const key of lost) this.#tellLoss(ByteKeys.toText(key) ?? "")
    for (const root of offering) this.#wake(this.#queues.get(ByteKeys.toText(root) ?? ""))
  }

  #wake(workers: Workers | undefined): void {
    if (workers === undefined || workers.idle.size === 0) return
    const { all, idle, keys, woken } = workers
    const store = keysIn(this.#store.state)
    const waiting = store.get(keys.paused) === undefined ? store.count(keys.waiting) : 0
    if (waiting === 0) return
    const jobs = Math.min(waiting, RateLimits.allowance(store, keys))
    const suspects = store.count(keys.suspects)
    if (suspects > 0) this.#withSuspects.add(ByteKeys.ofText(keys.root))
    let asked = 0
    for (const { room } of woken.values()) asked += room
    for (const [worker, room] of idle) {
      const subscriber = all.get(worker)
      const wake = { room }
      if (jobs <= asked || subscriber === undefined) return
      if (waiting - suspects <= asked && Suspects.allowed(store, keys, worker, 1).length === 0) continue
      asked += room
      idle.delete(worker)
      woken.set(worker, wake)
      this.#send(subscriber, [], true)
      const giveUp = () => woken.get(worker) === wake && woken.delete(worker) && this.#wake(workers)
      subscriber.later(Effect.delay(Effect.asVoid(Effect.sync(giveUp)), answerMs))
    }
  }

  subscribe(queue: string, worker: string): Stream.Stream<Uint8Array> {
    const messages = Effect.gen({ self: this }, function*() {
      const subscriber = {
        messages: yield* Queue.unbounded<Delivery, Cause.Done>(),
        later: yield* FiberSet.makeRuntime()
      }
      const keys = keysOf(queue)
      yield* Effect.acquireRelease(
        Effect.sync(() => this.#join(keys, worker, subscriber)),
        (workers) => Effect.sync(() => workers.all.get(worker) === subscriber && this.#leave(workers, worker))
      )
      return Stream.fromQueue(subscriber.messages)
    })
    return Stream.map(Stream.rechunk(Stream.unwrap(messages), 1), deliveries.encode)
  }

  #join(keys: QueueKeys, worker: string, subscriber: Subscriber): Workers {
    const workers: Workers = this.#queues.get(keys.root) ?? { keys, all: new Map(), idle: new Map(), woken: new Map() }
    const earlier = workers.all.get(worker)
    if (earlier !== undefined) Queue.endUnsafe(earlier.messages)
    this.#queues.set(keys.root, workers)
    workers.all.set(worker, subscriber)
    workers.woken.delete(worker)
    this.#send(subscriber, [])
    return workers
  }

  #leave(workers: Workers, worker: string): void {
    for (const some of [workers.all, workers.idle, workers.woken]) some.delete(worker)
    if (workers.all.size === 0) this.#queues.delete(workers.keys.root)
    this.#wake(workers)
    this.onLeft?.(workers.keys)
  }
}
