/** The stored steps of one running job, and the writes that add to them. */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import { createHash } from "node:crypto"
import { isPassing, pauses } from "../../coordination/TransientFailures.ts"
import * as Txn from "../../kv/client/Txn.ts"
import { valueBytesMax } from "../../kv/model/Limits.ts"
import { roomMs } from "../model/Limits.ts"
import { splitKey } from "../model/QueueKeys.ts"
import { decodeStep, encodeStep, type Kind, stepKey, type StepRecord } from "../model/StepRecords.ts"
import type { HeldJob } from "./HeldJobs.ts"
import { JobLost, Unrecoverable } from "./JobErrors.ts"
import { isFull, type QueueClient, type RequestError } from "./QueueClient.ts"
import type { QueueWorker } from "./QueueWorker.ts"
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

/** Only `write` stores these kinds, so a run knows all such records of its own. */
const written: ReadonlyArray<string> = ["step", "sleep", "wait", "children", "end"] satisfies ReadonlyArray<Kind>

export class StepJournal {
  readonly #worker: QueueWorker
  readonly #queue: QueueClient
  readonly #job: HeldJob
  readonly #loading = Semaphore.makeUnsafe(1)
  readonly #isHeld: Txn.Condition
  readonly #postpone: Effect.Effect<never, RequestError>
  /** Steps are stored one by one, so that their revisions have the order of their ends. */
  readonly #writing = Semaphore.makeUnsafe(1)
  #stored: StepLookup.StoredSteps | undefined
  /** The order in which steps have ended in earlier runs, by `KIND/NAME`. */
  readonly positions = new Map<string, number>()

  /** `postpone` lets the job leave its worker for `roomMs`. */
  constructor(worker: QueueWorker, job: HeldJob, postpone: Effect.Effect<never, RequestError>) {
    this.#postpone = postpone
    this.#worker = worker
    this.#queue = worker.queue
    this.#job = job
    this.#isHeld = Txn.createRevision(worker.queue.keys.runningAt(job.worker, job.id)).is(job.revision)
  }

  /** Repeats a request through outages and while the store is full, until the attempt ends. */
  patiently<A, E, R>(request: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    let fullMs: number | undefined
    const passes = (error: RequestError) =>
      isFull(error) ? Effect.as(this.#lackRoom(error, fullMs ??= this.#queue.clock.elapsedMs), true) : isPassing(error)
    // The end of the attempt sets `isCompleted`. A transaction can fail with any value.
    return Effect.retry(request, {
      while: (error) => this.#job.isCompleted === undefined && passes(Object(error)),
      schedule: pauses
    })
  }

  /** After `roomMs`, a job gives its worker and turn to waiting ones, whose end makes room. */
  readonly #lackRoom = Effect.fnUntraced(function*(this: StepJournal, error: RequestError, sinceMs: number) {
    const { clock, keys, store } = this.#queue
    this.#worker.steps.isShortOfRoom = true
    yield* this.#worker.warnOfRoom("steps of jobs wait", error)
    if (clock.elapsedMs - sinceMs < roomMs) return
    const group = this.#job.header.options?.group?.name
    for (const prefix of group === undefined ? [keys.waiting] : [keys.waiting, keys.waitingIn(group)]) {
      if ((yield* store.range({ prefix }, { countOnly: true })).count > 0) return yield* this.#postpone
    }
  }, (waiting) => Effect.ignore(waiting))

  /** Leaves the last room to jobs that have begun. An empty write to the log tests for more. */
  #admit(): Effect.Effect<void, RequestError> {
    const { id, revision, worker } = this.#job
    const test = this.#queue.send({ _tag: "Log", worker, id, revision, lines: new Uint8Array() })
    return Effect.map(
      Effect.catchIf(test, isFull, () => this.#postpone),
      () => void (this.#worker.steps.isShortOfRoom = false)
    )
  }

  /** Reads the steps at the first one, so that other jobs pay nothing. Call it before the rest. */
  readonly load = this.#loading.withPermit(Effect.gen({ self: this }, function*() {
    if (this.#stored !== undefined) return
    const queue = this.#queue
    const { id } = this.#job
    const read = Effect.andThen(queue.requireLevel4("steps"), StepLookup.read(queue, id, this.#isHeld))
    const stored = (yield* this.patiently(read)) ?? (yield* this.lost)
    if (this.#worker.steps.isShortOfRoom && stored.records.size === 0) yield* this.patiently(this.#admit())
    this.#stored = stored
    for (const [key, { text }] of stored.records) {
      const { id: name, part: kind } = splitKey(queue.keys.stepsOf(id), key)
      if (kind === "end" || kind === "step") {
        this.positions.set(`${kind === "end" ? text : kind}/${name}`, this.positions.size)
      }
    }
  }))

  /** Returns true if the job has gone, or a later run has taken it further than this one. */
  readonly isOutdated = Effect.gen({ self: this }, function*() {
    const now = yield* StepLookup.read(this.#queue, this.#job.id)
    const prefix = this.#queue.keys.stepsOf(this.#job.id)
    const isNew = (key: string) => written.includes(splitKey(prefix, key).part) && !this.#stored?.records.has(key)
    return now?.since !== this.#since || [...now.records.keys()].some(isNew)
  })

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
  reread(kind: Kind, name: string): Effect.Effect<StepRecord | undefined, StepError> {
    const read = this.#queue.store.txn(Txn.if(this.#isHeld).then(Txn.get(this.#keyOf(kind, name))))
    return Effect.flatMap(this.patiently(read), ({ results: [found], succeeded }) => {
      const isOwn = found !== undefined && found.revision > this.#since
      return succeeded ? Effect.succeed(isOwn ? decodeStep(found.value) : undefined) : this.lost
    })
  }

  seal(kind: Kind, name: string, text: string): Effect.Effect<Seal> {
    const key = this.#keyOf(kind, name)
    const log = this.#queue.keys.log(this.#job.id)
    return Effect.map(this.#queue.clock.nowMs, (nowMs) => ({
      condition: Txn.every(this.#isHeld, Txn.revision(key).isBelow(this.#since + 1)),
      // The steps go with the log.
      operation: Txn.all(Txn.put(key, encodeStep(nowMs, text)), Txn.if(Txn.isMissing(log)).then(Txn.put(log, "")))
    }))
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
      const key = this.#keyOf(kind, name)
      const atMs = yield* this.#queue.clock.nowMs
      const value = encodeStep(atMs, text)
      const tooLarge = (bytes: number) => unstorable(name, `it has over ${bytes} bytes; store it elsewhere`)
      if (value.length > valueBytesMax) return yield* Effect.fail(tooLarge(valueBytesMax))
      const { id, revision, worker } = this.#job
      const isNew = yield* Effect.catchTag(
        this.patiently(this.#worker.steps.add({ worker, id, revision, name: `${kind}/${name}`, value })),
        "TooLarge",
        ({ limitBytes }) => Effect.fail(tooLarge(limitBytes))
      )
      const record = isNew ? { atMs, text } : (yield* this.reread(kind, name)) ?? (yield* this.lost)
      this.#stored?.records.set(key, record)
      return record
    },
    (write) => this.#writing.withPermit(write)
  )
}

/** Another attempt would do the work again, and fail in the same way. */
export const unstorable = (name: string, reason: string): Unrecoverable =>
  new Unrecoverable(`the result of step ${JSON.stringify(name)} can't be stored: ${reason}`)
