/**
 * Reads and writes the stored steps of one running job.
 *
 * A *run* is one execution of the job's handler, and each run has its own journal. A *record* is
 * one key below the job's steps, and its *path* is the rest of that key (`StepRecords.ts`).
 */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import { createHash } from "node:crypto"
import * as Txn from "../../../../../layers/kv/client/Txn.ts"
import { valueBytesMax } from "../../../../../layers/kv/model/Limits.ts"
import { isPassing, isTagged, retrying } from "../../../../../services/retries/Retry.ts"
import { roomMs } from "../../../model/Limits.ts"
import { decodeStep, encodeOrdered, parsePath, type StepRecord, unreadKey } from "../../../model/StepRecords.ts"
import type { HeldJob } from "../../HeldJobs.ts"
import { JobLost, Unrecoverable } from "../../JobErrors.ts"
import { isFull, isRefused, type QueueClient, type RequestError } from "../../QueueClient.ts"
import type { Records } from "./History.ts"
import { LoggedLines } from "./LoggedLines.ts"
import * as StepLookup from "./StepLookup.ts"
import type { StepWorker } from "./WorkerSteps.ts"

/**
 * The errors that Titan raises for a step, as opposed to those of the step's own function.
 *
 * @category errors
 * @since 0.2.0
 */
export type StepError = Unrecoverable | JobLost | RequestError

/** The condition and the write that store a step as part of a database transaction. */
export interface Seal {
  readonly condition: Txn.Condition
  readonly operation: Txn.Operation<unknown>
}

export interface NewRecord {
  readonly path: string
  readonly text: string
  /** Default: the present time. */
  readonly atMs?: number | undefined
}

/** A record whose revision is known if this run has read it. */
export type KnownRecord = StepRecord & { readonly revision?: number }

/**
 * The kinds of records that `isOutdated` checks. A run creates them with `write`, which remembers
 * them. So if the store has one that this run doesn't know, another run has written it.
 *
 * The other kinds would not show that. For example, a message can come from any client, and `write`
 * doesn't remember the notes and log lines that it stores along with a record.
 */
const written: ReadonlySet<string> = new Set(["step", "sleep", "wait", "children", "end", "ended", "failed", "attempt"])

/** The kinds of records that only a call leaves. Messages and log lines can come earlier. */
const ofCalls: ReadonlySet<string> = new Set([...written, "transaction", "retried", "refused", "note"])

export class StepJournal {
  readonly #worker: StepWorker
  readonly #queue: QueueClient
  readonly #job: HeldJob
  readonly #loading = Semaphore.makeUnsafe(1)
  readonly #isHeld: Txn.Condition
  readonly #postpone: Effect.Effect<never, RequestError>
  /**
   * Serializes the writes, so that the revisions of steps are in the order in which the steps
   * ended.
   */
  readonly #writing = Semaphore.makeUnsafe(1)
  readonly #prefix: string
  #stored: StepLookup.StoredSteps | undefined
  /**
   * The records that this run has written itself, or has found when it tried to write them.
   * `#stored` may not have them yet.
   */
  readonly #own = new Map<string, KnownRecord>()
  #paths = 0
  readonly lines = new LoggedLines()

  /** The effect `postpone` makes the job leave its worker, and delays it for `roomMs`. */
  constructor(worker: StepWorker, job: HeldJob, postpone: Effect.Effect<never, RequestError>) {
    this.#postpone = postpone
    this.#worker = worker
    this.#queue = worker.queue
    this.#job = job
    this.#prefix = worker.queue.keys.stepsOf(job.id)
    this.#isHeld = Txn.createRevision(worker.queue.keys.runningAt(job.worker, job.id)).is(job.revision)
  }

  /** Repeats a request through outages and while the store is full, until the attempt ends. */
  patiently<A, E, R>(request: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    let fullMs: number | undefined
    const passes = (error: RequestError) =>
      isFull(error) ? Effect.as(this.#lackRoom(error, fullMs ??= this.#queue.clock.elapsedMs), true) : isPassing(error)
    // Stop retrying once the attempt has ended. `isCompleted` is `undefined` until then. Check that
    // the error has a `_tag` before treating it as a `RequestError`, because a transaction can fail
    // with any value.
    return retrying(
      request,
      (error: unknown) => this.#job.isCompleted === undefined && isTagged(error) && passes(error as RequestError)
    )
  }

  /**
   * Handles a full store. Once a write has waited for `roomMs`, the job leaves its worker if other
   * jobs are waiting in the queue or in its group. Those jobs can then run, and their completion
   * can make room.
   */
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

  /**
   * Called for a job that has no steps yet, after a full store has refused a step in this worker.
   * An empty write to the job's log tests whether there is room again. If not, the job is
   * postponed, so that the remaining room goes to jobs that have begun.
   */
  #admit(): Effect.Effect<void, RequestError> {
    const { id, revision, worker } = this.#job
    const test = this.#queue.send({ _tag: "Log", worker, id, revision, lines: new Uint8Array() })
    return Effect.map(
      Effect.catchIf(test, isFull, () => this.#postpone),
      () => void (this.#worker.steps.isShortOfRoom = false)
    )
  }

  #read(cached: StepLookup.StoredSteps | undefined): Effect.Effect<StepLookup.StoredSteps, StepError> {
    const read = StepLookup.read(this.#queue, this.#job.id, this.#isHeld, cached)
    return Effect.flatMap(
      this.patiently(read),
      (stored) => stored === undefined ? this.lost : Effect.succeed(stored)
    )
  }

  /**
   * Reads the job's history, once. Call it before the other methods. It is lazy, so that jobs
   * without steps pay nothing.
   */
  readonly load: Effect.Effect<void, StepError> = this.#loading.withPermit(Effect.gen({ self: this }, function*() {
    if (this.#stored !== undefined) return
    const stored = yield* this.#read(this.#worker.steps.take(this.#job.id))
    if (this.#worker.steps.isShortOfRoom && stored.records.size === 0) yield* this.patiently(this.#admit())
    this.#stored = stored
    this.lines.load(stored.records)
  }))

  /** Reads the records that were stored since the last read. */
  refresh(): Effect.Effect<void, StepError> {
    const read = Effect.suspend(() => this.#read(this.#stored))
    return this.#loading.withPermit(Effect.map(read, (stored) => void (this.#stored = stored)))
  }

  /**
   * Reads new messages. Returns a number that changes whenever a message arrives or children end.
   * Fails with `JobLost` if this worker no longer holds the job.
   */
  readonly look = Effect.fnUntraced(function*(this: StepJournal): Effect.fn.Return<number, StepError> {
    const { keys, store } = this.#queue
    const marker = StepLookup.revisionOf(unreadKey(keys, this.#job.id))
    const found = yield* this.patiently(store.txn(Txn.if(this.#isHeld).then(marker)))
    if (!found.succeeded) return yield* this.lost
    if ((found.results[0].items[0]?.revision ?? 0) !== this.#stored?.news) yield* this.refresh()
    return this.#stored?.news ?? 0
  })

  /** Leaves the history to the worker's cache, for the next run of the job. */
  keep(): void {
    if (this.#stored !== undefined) this.#worker.steps.keep(this.#job.id, this.#stored)
  }

  /** Returns true if the job is gone, or if a later run has stored steps that this one lacks. */
  readonly isOutdated = Effect.gen({ self: this }, function*() {
    const now = yield* StepLookup.read(this.#queue, this.#job.id, undefined, this.#stored)
    const isNew = (path: string) => written.has(parsePath(path).kind) && this.known(path) === undefined
    return now?.since !== this.#since || [...now.records.keys()].some(isNew)
  })

  get attempt(): number {
    return this.#job.header.attempts
  }

  get #since(): number {
    return this.#stored?.since ?? 0
  }

  /** The records up to the last read. */
  get records(): Records {
    return this.#stored?.records ?? new Map()
  }

  /** True if the records up to the last read show that the job has made a call. */
  get hasCalls(): boolean {
    return [...this.records.keys()].some((path) => ofCalls.has(parsePath(path).kind))
  }

  get children(): Map<string, StepLookup.EndedChildren> | undefined {
    return this.#stored?.children
  }

  known(path: string): KnownRecord | undefined {
    return this.#stored?.records.get(path) ?? this.#own.get(path)
  }

  /** Returns a path that no other record of the job has. */
  newPath(kind: "note" | "failed" | "logged"): string {
    return `${kind}/${this.#job.revision}-${++this.#paths}`
  }

  /**
   * Returns the idempotency key of the step `name`. It is the same in all attempts of this job, and
   * differs for a later job with the same id.
   */
  idempotencyKey(name: string): string {
    const parts = JSON.stringify([this.#queue.keys.name, this.#job.id, this.#since, name])
    return createHash("sha256").update(parts).digest("hex").slice(0, 32)
  }

  /**
   * Reads a step's record from the store, bypassing the cache. The record may come from another
   * worker, or from a write of this run that got no answer.
   */
  reread(path: string): Effect.Effect<StepRecord | undefined, StepError> {
    const read = this.#queue.store.txn(Txn.if(this.#isHeld).then(Txn.get(this.#prefix + path)))
    return Effect.flatMap(this.patiently(read), ({ results: [found], succeeded }) => {
      const isOwn = found !== undefined && found.revision > this.#since
      return succeeded ? Effect.succeed(isOwn ? decodeStep(found.value) : undefined) : this.lost
    })
  }

  seal(path: string, text: string): Effect.Effect<Seal> {
    const key = this.#prefix + path
    const log = this.#queue.keys.log(this.#job.id)
    return Effect.map(this.#queue.clock.nowMs, (nowMs) => ({
      condition: Txn.every(this.#isHeld, Txn.revision(key).isBelow(this.#since + 1)),
      // Make sure that the job has a log, because the servers delete steps along with the log.
      operation: Txn.all(Txn.put(key, encodeOrdered(nowMs, text)), Txn.if(Txn.isMissing(log)).then(Txn.put(log, "")))
    }))
  }

  /** Marks the job as lost, tells the worker, and fails with `JobLost`. */
  readonly lost: Effect.Effect<never, JobLost> = Effect.suspend(() => {
    this.#job.isLost = true
    this.#job.onLost?.()
    return Effect.fail(new JobLost({ queue: this.#queue.keys.name, id: this.#job.id }))
  })

  /** Notes a record that a transaction has stored with its `Seal`. */
  sealed(path: string, record: StepRecord): void {
    this.#own.set(path, record)
  }

  /** Returns a record with the lines that the handler has logged since the last write. */
  takeLines(): NewRecord | undefined {
    const text = this.lines.take()
    return text === undefined ? undefined : { path: this.newPath("logged"), text }
  }

  /**
   * Stores a record, together with `note` if given, unless the job already has a record at that
   * path. Returns the record that the path holds afterwards.
   */
  readonly write = Effect.fnUntraced(
    function*(this: StepJournal, record: NewRecord, note?: NewRecord): Effect.fn.Return<KnownRecord, StepError> {
      const { path, text } = record
      const known = this.known(path)
      if (known !== undefined) return known
      const atMs = record.atMs ?? (yield* this.#queue.clock.nowMs)
      const { id, revision, worker } = this.#job
      const steps = [record, note, this.takeLines()].flatMap((one) =>
        one === undefined ? [] : [{ worker, id, revision, name: one.path, value: encodeOrdered(atMs, one.text) }]
      )
      const tooLarge = (bytes: number) =>
        Effect.fail(unstorable(parsePath(path).name, `it has over ${bytes} bytes; store it elsewhere`))
      if (steps.some(({ value }) => value.length > valueBytesMax)) return yield* tooLarge(valueBytesMax)
      const added = this.patiently(this.#worker.steps.add(steps))
      const isNew = yield* Effect.catchTag(added, "TooLarge", ({ limitBytes }) => tooLarge(limitBytes))
      const stored = isNew ? { atMs, text } : (yield* this.reread(path)) ?? (yield* this.lost)
      this.#own.set(path, stored)
      return stored
    },
    (write) => this.#writing.withPermit(write)
  )

  /**
   * Deletes the records in `gone`, where a path that ends with "/" means all below it. Also writes
   * those in `put`, unless the store has no room for them.
   */
  readonly replace = Effect.fnUntraced(
    function*(this: StepJournal, gone: ReadonlyArray<string>, put: ReadonlyMap<string, string>) {
      const nowMs = yield* this.#queue.clock.nowMs
      const deletes = gone.map((path) =>
        path.endsWith("/") ? Txn.delete({ prefix: this.#prefix + path }) : Txn.delete(this.#prefix + path)
      )
      const puts = [...put].map(([path, text]) => Txn.put(this.#prefix + path, encodeOrdered(nowMs, text)))
      const run = (operations: ReadonlyArray<Txn.Operation<unknown>>) =>
        this.#queue.store.txn(Txn.if(this.#isHeld).then(...operations))
      const done = yield* this.patiently(Effect.catchIf(run([...deletes, ...puts]), isRefused, () => run(deletes)))
      if (!done.succeeded) return yield* this.lost
    },
    (replace) => this.#writing.withPermit(replace)
  )
}

/** The error for a result that can't be stored. Another attempt would fail in the same way. */
export const unstorable = (name: string, reason: string): Unrecoverable =>
  new Unrecoverable(`the result of step ${JSON.stringify(name)} can't be stored: ${reason}`)
