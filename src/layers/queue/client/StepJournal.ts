/** The stored steps of one running job, and the writes that add to them. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import { createHash } from "node:crypto"
import { isPassing, pauses } from "../../coordination/TransientFailures.ts"
import * as Txn from "../../kv/client/Txn.ts"
import { valueBytesMax } from "../../kv/model/Limits.ts"
import { decodeStep, encodeStep, type Kind, stepKey, type StepRecord } from "../model/StepRecords.ts"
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
  #stored: StepLookup.StoredSteps | undefined

  constructor(worker: QueueWorker, job: HeldJob) {
    this.#worker = worker
    this.#queue = worker.queue
    this.#job = job
  }

  /** Repeats a request through outages and while the store is full, which cost no attempt. */
  patiently<A>(request: Effect.Effect<A, RequestError>): Effect.Effect<A, RequestError> {
    const warned = Effect.tapError(
      request,
      (error) => isFull(error) ? this.#worker.warnOfRoom("steps of jobs wait in this worker", error) : Effect.void
    )
    return Effect.retry(warned, { while: (error) => isPassing(error) || isFull(error), schedule: pauses })
  }

  /** Reads the steps at the first one, so that other jobs pay nothing. Call it before the rest. */
  readonly load: Effect.Effect<void, RequestError> = this.#loading.withPermit(Effect.suspend(() => {
    if (this.#stored !== undefined) return Effect.void
    const read = Effect.andThen(this.#queue.requireLevel4("steps"), StepLookup.read(this.#queue, this.#job.id))
    return Effect.map(this.patiently(read), (stored) => void (this.#stored = stored))
  }))

  get #since(): number {
    return this.#stored?.since ?? 0
  }

  #keyOf(kind: Kind, name: string): string {
    return stepKey(this.#queue.keys, this.#job.id, kind, name)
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
  reread(kind: Kind, name: string): Effect.Effect<StepRecord | undefined, RequestError> {
    return Effect.map(this.patiently(this.#queue.store.get(this.#keyOf(kind, name))), (found) =>
      Option.getOrUndefined(
        Option.map(Option.filter(found, ({ revision }) => revision > this.#since), ({ value }) => decodeStep(value))
      ))
  }

  #partsOf(key: string, value: Uint8Array) {
    const [{ keys }, { id, revision, worker }] = [this.#queue, this.#job]
    return {
      isHeld: Txn.createRevision(keys.runningAt(worker, id)).is(revision),
      isNew: Txn.revision(key).isBelow(this.#since + 1),
      // The steps go with the log.
      puts: [Txn.put(key, value), Txn.if(Txn.isMissing(keys.log(id))).then(Txn.put(keys.log(id), ""))]
    }
  }

  seal(kind: Kind, name: string, text: string): Effect.Effect<Seal> {
    return Effect.map(this.#queue.clock.nowMs, (nowMs) => {
      const { isHeld, isNew, puts } = this.#partsOf(this.#keyOf(kind, name), encodeStep(nowMs, text))
      return { condition: Txn.every(isHeld, isNew), operation: Txn.all(...puts) }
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
      const [key, atMs] = [this.#keyOf(kind, name), yield* this.#queue.clock.nowMs]
      const value = encodeStep(atMs, text)
      const tooLarge = (bytes: number) => unstorable(name, `it has over ${bytes} bytes; store it elsewhere`)
      if (value.length > valueBytesMax) return yield* Effect.fail(tooLarge(valueBytesMax))
      const { isHeld, isNew, puts } = this.#partsOf(key, value)
      const txn = Txn.if(isHeld).then(Txn.if(isNew).then(...puts).else(Txn.get(key)))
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
