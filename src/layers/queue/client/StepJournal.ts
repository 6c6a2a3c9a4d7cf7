/** The stored steps of one running job, and the writes that add to them. */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import { createHash } from "node:crypto"
import { isPassing, pauses } from "../../coordination/TransientFailures.ts"
import * as Txn from "../../kv/client/Txn.ts"
import { valueBytesMax } from "../../kv/model/Limits.ts"
import { splitKey } from "../model/QueueKeys.ts"
import { decodeStep, encodeStep, type Kind as Stored, stepKey, type StepRecord } from "../model/StepRecords.ts"
import { JobLost, Unrecoverable } from "./JobErrors.ts"
import { isFull, type QueueClient, type RequestError } from "./QueueClient.ts"
import type { HeldJob, QueueWorker } from "./QueueWorker.ts"
import * as StepLookup from "./StepLookup.ts"

/**
 * The errors of steps, apart from those of their own work.
 *
 * @category errors
 * @since 0.2.0
 */
export type StepError = Unrecoverable | JobLost | RequestError

/** `end/NAME` has the kind of a wait that has ended beside other steps. Only workers read it. */
export type Kind = Stored | "end"

/** The parts that store a step in a transaction of a database. */
export interface Seal {
  readonly condition: Txn.Condition
  readonly operation: Txn.Operation<unknown>
}

export class StepJournal {
  readonly #worker: QueueWorker
  readonly #queue: QueueClient
  readonly #job: HeldJob
  readonly #loading = Semaphore.makeUnsafe(1)
  readonly #isHeld: Txn.Condition
  #stored: StepLookup.StoredSteps | undefined
  /** The order in which steps have ended in earlier runs, by `KIND/NAME`. */
  readonly positions = new Map<string, number>()

  constructor(worker: QueueWorker, job: HeldJob) {
    this.#worker = worker
    this.#queue = worker.queue
    this.#job = job
    this.#isHeld = Txn.createRevision(worker.queue.keys.runningAt(job.worker, job.id)).is(job.revision)
  }

  /** Repeats a request through outages and while the store is full, until the attempt ends. */
  patiently<A, E, R>(request: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    const warn = (error: RequestError) => this.#worker.warnOfRoom("steps of jobs wait in this worker", error)
    const passes = (error: RequestError) => isFull(error) ? Effect.as(warn(error), true) : isPassing(error)
    // The end of the attempt sets `isCompleted`. A transaction can fail with any value.
    return Effect.retry(request, {
      while: (error) => this.#job.isCompleted === undefined && passes(Object(error)),
      schedule: pauses
    })
  }

  /** Reads the steps at the first one, so that other jobs pay nothing. Call it before the rest. */
  readonly load = this.#loading.withPermit(Effect.gen({ self: this }, function*() {
    if (this.#stored !== undefined) return
    const [queue, { id }] = [this.#queue, this.#job]
    const read = Effect.andThen(queue.requireLevel4("steps"), StepLookup.read(queue, id, this.#isHeld))
    this.#stored = (yield* this.patiently(read)) ?? (yield* this.lost)
    for (const [key, { text }] of this.#stored.records) {
      const { id: name, part: kind } = splitKey(queue.keys.stepsOf(id), key)
      if (kind === "end") this.positions.set(`${text}/${name}`, this.positions.size)
      else if (kind === "step" || kind === "transaction") this.positions.set(`${kind}/${name}`, this.positions.size)
    }
  }))

  get #since(): number {
    return this.#stored?.since ?? 0
  }

  #keyOf(kind: Kind, name: string): string {
    return stepKey(this.#queue.keys, this.#job.id, kind as Stored, name)
  }

  known(kind: Kind, name: string): StepRecord | undefined {
    return this.#stored?.records.get(this.#keyOf(kind, name))
  }

  all(kind: Kind): ReadonlyArray<StepRecord> {
    const prefix = this.#keyOf(kind, "")
    return [...this.#stored?.records ?? []].flatMap(([key, record]) => key.startsWith(prefix) ? [record] : [])
  }

  /** Returns a text that is the same in all attempts, and differs for a later job with this id. */
  idempotencyKey(name: string): string {
    const parts = JSON.stringify([this.#queue.keys.name, this.#job.id, this.#since, name])
    return createHash("sha256").update(parts).digest("hex").slice(0, 32)
  }

  /** Reads a step that another program, or a request without an answer, may have stored. */
  reread(kind: Kind, name: string): Effect.Effect<StepRecord | undefined, StepError> {
    const read = this.#queue.store.txn(Txn.if(this.#isHeld).then(Txn.get(this.#keyOf(kind, name))))
    return Effect.flatMap(this.patiently(read), ({ results: [found], succeeded }) => {
      const isOwn = found !== undefined && found.revision > this.#since
      return succeeded ? Effect.succeed(isOwn ? decodeStep(found.value) : undefined) : this.lost
    })
  }

  #partsOf(key: string, value: Uint8Array) {
    const log = this.#queue.keys.log(this.#job.id)
    return {
      isNew: Txn.revision(key).isBelow(this.#since + 1),
      // The steps go with the log.
      puts: [Txn.put(key, value), Txn.if(Txn.isMissing(log)).then(Txn.put(log, ""))]
    }
  }

  seal(kind: Kind, name: string, text: string): Effect.Effect<Seal> {
    return Effect.map(this.#queue.clock.nowMs, (nowMs) => {
      const { isNew, puts } = this.#partsOf(this.#keyOf(kind, name), encodeStep(nowMs, text))
      return { condition: Txn.every(this.#isHeld, isNew), operation: Txn.all(...puts) }
    })
  }

  /** Tells the worker that the attempt counts no more. */
  readonly lost: Effect.Effect<never, JobLost> = Effect.suspend(() => {
    this.#job.isLost = true
    this.#job.onLost?.()
    return Effect.fail(new JobLost({ queue: this.#queue.keys.name, id: this.#job.id }))
  })

  /** Stores a step unless the job has it already. Returns the one that counts. */
  readonly write = Effect.fnUntraced(
    function*(this: StepJournal, kind: Kind, name: string, text: string): Effect.fn.Return<StepRecord, StepError> {
      const known = this.known(kind, name)
      if (known !== undefined) return known
      const [key, atMs] = [this.#keyOf(kind, name), yield* this.#queue.clock.nowMs]
      const value = encodeStep(atMs, text)
      const tooLarge = (bytes: number) => unstorable(name, `it has over ${bytes} bytes; store it elsewhere`)
      if (value.length > valueBytesMax) return yield* Effect.fail(tooLarge(valueBytesMax))
      const { isNew, puts } = this.#partsOf(key, value)
      const txn = Txn.if(this.#isHeld).then(Txn.if(isNew).then(...puts).else(Txn.get(key)))
      const written = yield* Effect.catchTag(
        this.patiently(this.#queue.store.txn(txn)),
        "TooLarge",
        ({ limitBytes }) => Effect.fail(tooLarge(limitBytes))
      )
      if (!written.succeeded) return yield* this.lost
      const [inner] = written.results
      const earlier = inner.succeeded ? undefined : inner.results[0]
      const record = earlier === undefined ? { atMs, text } : decodeStep(earlier.value)
      this.#stored?.records.set(key, record)
      return record
    }
  )
}

/** Another attempt would do the work again, and fail in the same way. */
export const unstorable = (name: string, reason: string): Unrecoverable =>
  new Unrecoverable(`the result of step ${JSON.stringify(name)} can't be stored: ${reason}`)
