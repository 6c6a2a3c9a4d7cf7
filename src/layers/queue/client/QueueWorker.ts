/**
 * The jobs that one worker holds. It hands them to the fibers that wait for one, and tells the
 * servers in one command after the other how attempts have ended, and how many jobs it can hold.
 */
import type * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import { detached } from "../../../services/Spans.ts"
import { briefly } from "../../kv/client/ShutdownDeadline.ts"
import { keepMsOf } from "../model/Job.ts"
import {
  type AttemptEnd,
  type DispatchedJob,
  type NewStep,
  type Outcome,
  textSize,
  toCommands,
  weightOf
} from "../model/JobCommands.ts"
import type { WorkOptions } from "../model/JobOptions.ts"
import { jobsMax, parkedMax, quickMs, shortTextMax, unstartedMs } from "../model/Limits.ts"
import { decodeTimed, type TimedHeader } from "../model/QueueRecords.ts"
import { isRefused, type QueueClient, type RequestError } from "./QueueClient.ts"
import { shared } from "./SharedCommands.ts"
import { type Holder, nameOf, WorkerLease } from "./WorkerLease.ts"

/** A job that a worker has got. Its revision is the fencing token of the attempt. */
export interface HeldJob extends Omit<DispatchedJob, "header">, TimedHeader {
  readonly worker: string
  /** When the job has arrived, and then when it has begun. */
  sinceMs: number
  isCompleted?: boolean
  /** True once the worker knows that the attempt counts no more. It then calls `onLost`. */
  isLost?: boolean
  onLost?: (() => void) | undefined
}

/** The end of an attempt. A failed one has its cause, and a `JobError` as JSON if it counts. */
export type Ending = Outcome & { readonly cause?: Cause.Cause<unknown>; readonly details?: Uint8Array }

interface Taker {
  readonly attempts: number
  readonly resume: (job: Effect.Effect<HeldJob>) => void
  readonly onLost: (() => void) | undefined
  job?: HeldJob
}

interface Ended {
  readonly job: HeldJob
  readonly outcome: Ending
  readonly isStored: Deferred.Deferred<void>
  readonly takesNext: boolean
  /** True if the servers have refused a command with this end. */
  readonly isAlone?: boolean
}

const retryMs = 500
const parkedMsMin = 10
const warningMs = 60_000

/** The end of an attempt that does not count. */
export const released: Outcome = { _tag: "Released", isCounted: false }

export class QueueWorker implements Holder {
  readonly queue: QueueClient
  readonly #lease: WorkerLease
  readonly #later: (effect: Effect.Effect<void>) => void
  readonly #takers = new Set<Taker>()
  /** The jobs whose end is not stored, by revision and id. */
  readonly held = new Map<string, HeldJob>()
  readonly #running = new Set<HeldJob>()
  #prefetched: Array<HeldJob> = []
  #ended: Array<Ended> = []
  /** The ends that have found no room, and the pause before the next try. */
  readonly #parked: Array<Ended> = []
  #parkedMs = parkedMsMin
  readonly #hasParked = Latch.makeUnsafe()
  /** When the worker has last logged each warning. */
  readonly #warnedMs = new Map<string, number>()
  #isClosing = false
  readonly #changed = Latch.makeUnsafe()
  readonly #isQuiet = Latch.makeUnsafe(true)
  /** The capacity that the servers know, or -1 if the worker must ask for jobs. */
  #reported = 0
  #attempts = 1
  #quickEnds = 0
  /** A program that has called `take` only once may never call it again. */
  #takes = 0
  isStopping = false
  /** True from the refusal of a step until there is room for the steps of new jobs again. */
  isShortOfRoom = false
  /** Stores a step together with those of other jobs. */
  readonly addStep = shared<NewStep>(
    (steps) =>
      Effect.map(this.queue.send({ _tag: "Steps", steps, isShortOfRoom: this.isShortOfRoom }), ({ areNew }) => areNew),
    ({ id, name, value }) => id.length + name.length + value.length,
    ({ id, name }) => weightOf(this.queue.keys.root + id + name)
  )

  private constructor(queue: QueueClient, options: WorkOptions, later: (effect: Effect.Effect<void>) => void) {
    this.queue = queue
    this.#later = later
    this.#lease = new WorkerLease(queue, this, options)
  }

  /** Starts a worker. When the scope closes, it stores its ends and returns its other jobs. */
  static readonly make = Effect.fnUntraced(function*(
    queue: QueueClient,
    options: WorkOptions
  ): Effect.fn.Return<QueueWorker, never, Scope.Scope> {
    const later = yield* detached(FiberSet.makeRuntime())
    const worker = new QueueWorker(queue, options, later)
    later(worker.#lease.run)
    later(Effect.forever(worker.#report()))
    later(Effect.forever(worker.#retryParked()))
    yield* Effect.addFinalizer(() => worker.#stop())
    return worker
  })

  /** Waits for a job. Call it without interruption, and `end` afterwards. */
  take(
    attempts: number,
    restore: (wait: Effect.Effect<HeldJob>) => Effect.Effect<HeldJob>,
    onLost?: () => void
  ): Effect.Effect<HeldJob> {
    return Effect.suspend(() => {
      if (this.isStopping) return Effect.interrupt
      this.#takes++
      this.#returnUnstarted()
      const job = this.#prefetched.shift()
      if (job !== undefined) return Effect.succeed(this.#begin(job, onLost))
      const got = Deferred.makeUnsafe<HeldJob>()
      const taker: Taker = { attempts, onLost, resume: (given) => void Deferred.doneUnsafe(got, given) }
      this.#takers.add(taker)
      this.#change()
      return Effect.onError(restore(Deferred.await(got)), () =>
        Effect.sync(() => {
          this.#takers.delete(taker)
          if (taker.job !== undefined) this.end(taker.job, { _tag: "Returned" })
          this.#change()
        }))
    })
  }

  /**
   * Stores how an attempt has ended, and repeats that until the servers have confirmed it.
   * `takesNext` says that the caller waits for that, and then probably takes another job.
   */
  end(job: HeldJob, outcome: Ending, takesNext: boolean = false): Deferred.Deferred<void> {
    const isStored = Deferred.makeUnsafe<void>()
    // A late step must not interrupt the next job of the same fiber.
    job.onLost = undefined
    job.isCompleted = outcome._tag === "Completed"
    const isQuick = this.#running.delete(job) && this.queue.clock.elapsedMs - job.sinceMs < quickMs
    if (isQuick && !takesNext) this.#quickEnds++
    this.#ended.push({ job, outcome, isStored, takesNext: takesNext && this.#takes > 1 })
    // More ends follow in a moment, or the unstarted jobs are returned.
    if (this.#prefetched.length === 0 || takesNext) this.#change()
    return isStored
  }

  /** Lets no more jobs begin, and interrupts the fibers that wait for one. */
  refuseJobs(): void {
    this.isStopping = true
    for (const { resume } of this.#takers) resume(Effect.interrupt)
    this.#takers.clear()
    this.#returnUnstarted()
    this.#change()
  }

  receive(worker: string, jobs: ReadonlyArray<DispatchedJob>): void {
    const sinceMs = this.queue.clock.elapsedMs
    for (const { payload, id, revision, header } of jobs) {
      const job = { id, revision, payload, worker, sinceMs, ...decodeTimed(header) }
      if (this.held.has(nameOf(job))) continue
      this.held.set(nameOf(job), job)
      this.#prefetched.push(job)
    }
    // The last of these jobs can be a slow one, for which the ends of the others must not wait.
    const settle = Effect.sync(() => {
      this.#returnUnstarted()
      return this.#change()
    })
    if (this.#prefetched.length > this.#takers.size) this.#later(Effect.delay(settle, unstartedMs + 1))
    for (const taker of this.#takers) {
      const job = this.#prefetched.shift()
      if (job === undefined) break
      this.#takers.delete(taker)
      taker.job = this.#begin(job, taker.onLost)
      taker.resume(Effect.succeed(job))
    }
  }

  keepOnly(names: ReadonlySet<string>, revision: number): void {
    const isLost = (job: HeldJob): boolean => job.revision <= revision && !names.has(nameOf(job))
    for (const job of this.#prefetched.filter(isLost)) this.end(job, { _tag: "Returned" })
    this.#prefetched = this.#prefetched.filter((job) => !isLost(job))
    this.#change()
    for (const job of [...this.#running].filter(isLost)) {
      this.#running.delete(job)
      job.isLost = true
      job.onLost?.()
    }
  }

  ask(): void {
    this.#reported = -1
    this.#change()
  }

  #change(): void {
    this.#isQuiet.closeUnsafe()
    this.#changed.openUnsafe()
  }

  #begin(job: HeldJob, onLost: (() => void) | undefined): HeldJob {
    job.onLost = onLost
    job.sinceMs = this.queue.clock.elapsedMs
    this.#running.add(job)
    return job
  }

  #returnUnstarted(): void {
    const [first] = this.#prefetched
    if (first === undefined || (!this.isStopping && this.queue.clock.elapsedMs - first.sinceMs < unstartedMs)) return
    for (const job of this.#prefetched.splice(0)) this.end(job, { _tag: "Returned" })
    this.#quickEnds = 0
    // If a running job was deleted, the servers see room for one more, and would fill it for ever.
    if (!this.isStopping) this.#later(Effect.ignore(this.#lease.readJobs))
  }

  /** Sends the next command, when there is something to report. */
  readonly #report = Effect.fnUntraced({ self: this }, function*(this: QueueWorker) {
    yield* this.#changed.await
    // A fiber that has ended a job asks for the next one in a moment.
    if (this.#ended.length > 0 || this.#takers.size === 0 || this.#running.size > 0) yield* Effect.yieldNow
    this.#changed.closeUnsafe()
    const [part = []] = toCommands(
      this.#ended.slice(0, jobsMax),
      bytesOf,
      ({ job, outcome }) => jobsOf(this.queue.keys, job, outcome)
    )
    const ended = this.#ended.splice(0, part.some(({ isAlone }) => isAlone) ? 1 : part.length)
    const capacity = this.isStopping ? 0 : this.#capacityAfter(ended)
    // The worker returns a job for which it has no room any more, so a lower capacity can wait.
    const isKnown = this.isStopping ? this.#reported === 0 : capacity <= this.#reported
    const { canReceive, id: worker } = this.#lease
    if (worker === undefined || (ended.length === 0 && isKnown)) return void this.#isQuiet.openUnsafe()
    const [taker] = this.#takers
    const attempts = this.#attempts = taker?.attempts ?? this.#attempts
    const ahead = this.isStopping || this.#parked.length > 0 || ended[0]?.isAlone === true
      ? 0
      : Math.min(jobsMax, 2 * this.#quickEnds)
    this.#quickEnds = 0
    this.#reported = capacity
    const ends = ended.flatMap(toEnds)
    const sent = yield* Effect.result(
      this.queue.send({ _tag: "Work", worker, ends, capacity, ahead, attempts, canReceive })
    )
    if (Result.isFailure(sent)) return yield* this.#tryAgain(ended, sent.failure)
    for (const { isStored, job } of ended) {
      this.held.delete(nameOf(job))
      Deferred.doneUnsafe(isStored, Effect.void)
    }
    if (ended[0]?.isAlone === true) {
      this.#parkedMs = parkedMsMin
      this.#unpark(0)
    }
    if (this.#prefetched.length === 0) this.#change()
    if (capacity > 0) yield* this.#lease.answered(sent.success.isRegistered)
  })

  /** Returns the number of jobs that the worker can hold once these ends are stored. */
  #capacityAfter(ended: ReadonlyArray<Ended>): number {
    const refused = this.#ended.filter(({ isAlone }) => isAlone).length
    const unsent = this.#ended.length - refused + Math.min(refused + this.#parked.length, parkedMax)
    return this.#takers.size + this.#running.size + unsent
      + ended.filter(({ takesNext }) => takesNext).length
  }

  /**
   * Sends ends again that have found no room: the oldest one, whose flow has the most room, and so
   * many of the others. They take turns, because each is large.
   */
  #unpark(others: number): void {
    const revisions = this.#parked.map(({ job }) => job.revision)
    const oldest = this.#parked.splice(revisions.indexOf(Math.min(...revisions)), 1)
    this.#ended.push(...oldest, ...this.#parked.splice(0, others))
    if (this.#parked.length === 0) this.#hasParked.closeUnsafe()
    this.#change()
  }

  readonly #retryParked = Effect.fnUntraced({ self: this }, function*(this: QueueWorker) {
    yield* this.#hasParked.await
    yield* Effect.sleep(this.#parkedMs)
    this.#parkedMs = Math.min(retryMs, 2 * this.#parkedMs)
    this.#unpark(1)
  })

  /** Logs what a full store or quota means for this worker, at most once a minute. */
  warnOfRoom(effect: string, error: RequestError): Effect.Effect<void> {
    const { clock: { elapsedMs }, keys: { name } } = this.queue
    if (elapsedMs < (this.#warnedMs.get(effect) ?? -Infinity) + warningMs) return Effect.void
    this.#warnedMs.set(effect, elapsedMs)
    const cause = "quota" in error
      ? `the quota of ${error.quota} is full; remove jobs, also completed ones, or raise --quota`
      : "the store is full; remove jobs or keys, or raise --store-bytes-max"
    return Effect.logWarning(`in queue ${JSON.stringify(name)}, ${effect}, because ${cause}`)
  }

  #tryAgain(ended: ReadonlyArray<Ended>, error: RequestError): Effect.Effect<void> {
    const again = (some: ReadonlyArray<Ended>) =>
      Effect.sync(() => {
        this.#ended.unshift(...some)
        this.ask()
      })
    const [one] = ended
    if (one === undefined || !isRefused(error)) return Effect.andThen(again(ended), Effect.sleep(retryMs))
    if (one.isAlone !== true) return again(ended.map((each) => ({ ...each, isAlone: true })))
    const { outcome } = one
    if ("error" in outcome && textSize(outcome) > shortTextMax) {
      const { read } = new TextEncoder().encodeInto(outcome.error, new Uint8Array(shortTextMax))
      return again([{ ...one, outcome: { ...outcome, error: outcome.error.slice(0, read) } }])
    }
    if (error._tag === "TooLarge" && outcome._tag === "Completed") {
      const reason = "the work is done, but its result is too large; store it elsewhere, and return where. "
        + `--value-bytes-max or a quota allows about ${error.limitBytes} bytes`
      return again([{ ...one, outcome: { _tag: "Failed", error: reason } }])
    }
    // The result would be lost with the program, and the attempt would count as a crash.
    if (this.#isClosing && textSize(outcome) > 0) return again([{ ...one, outcome: released }])
    this.#hasParked.openUnsafe()
    this.#parked.push(one)
    return Effect.andThen(again([]), this.warnOfRoom("results of finished jobs wait in this worker", error))
  }

  /** Without an answer, the end of the lease returns the jobs. Finished work is worth more time. */
  #stop(): Effect.Effect<void> {
    const limitMs = [...this.held.values()].some(({ isCompleted }) => isCompleted) ? 5000 : undefined
    const flush = Effect.suspend(() => {
      this.#isClosing = true
      this.#unpark(Infinity)
      this.refuseJobs()
      return this.#isQuiet.await
    })
    const leave = Effect.all([flush, this.#lease.readJobs, flush, this.#lease.leave], { discard: true })
    return Effect.ignore(briefly(this.queue.store, Effect.interruptible(leave), limitMs))
  }
}

const toEnds = ({ job: { id, revision }, outcome }: Ended): ReadonlyArray<AttemptEnd> => {
  const end = { id, revision, outcome }
  const { details } = outcome
  return details === undefined ? [end] : [{ id, revision, outcome: { _tag: "Explained", details } }, end]
}

/** A record or an error doubles the changes of an end, and so does the next turn of a group. */
export const jobsOf = (
  { root }: QueueClient["keys"],
  { id, header }: Pick<HeldJob, "id" | "header">,
  outcome: Ending
): number =>
  weightOf(root + id) * (keepMsOf(header) > 0 || "error" in outcome || "details" in outcome ? 2 : 1) *
  (header.options?.group ? 2 : 1)

/** The servers copy the payload into the record of a job. */
const bytesOf = ({ job, outcome }: Ended): number =>
  job.id.length + textSize(outcome) + (outcome.details?.length ?? 0) +
  (keepMsOf(job.header) > 0 ? job.payload.length : 0)
