/**
 * Tells the servers how a worker's attempts have ended, and how many jobs it can hold. The report
 * on one attempt is called an *end*. Only one command is under way at a time. An end that a full
 * store refuses is *parked*: the worker keeps it, and sends it again later.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Result from "effect/Result"
import { keepMsOf } from "../../model/Job.ts"
import { type AttemptEnd, textSize, toCommands, weightOf } from "../../model/JobCommands.ts"
import { jobsMax, parkedMax, reportRetryMs, stall } from "../../model/Limits.ts"
import type { Ended, Ending, HeldJob, HeldJobs } from "../HeldJobs.ts"
import { ParkedEnds, shrink, type WarnOfRoom } from "../ParkedEnds.ts"
import { isRefused, type QueueClient, type RequestError } from "../QueueClient.ts"
import type { WorkerLease } from "../WorkerLease.ts"

interface Owner {
  readonly queue: QueueClient
  readonly jobs: HeldJobs
  readonly isStopping: boolean
  readonly isClosing: boolean
  readonly warnOfRoom: WarnOfRoom
}

export class WorkReporter {
  readonly #owner: Owner
  readonly #lease: WorkerLease
  readonly #unsent: Array<Ended> = []
  readonly parked = new ParkedEnds((ends) => {
    this.#unsent.push(...ends)
    this.wake()
  })
  readonly #hasNews = Latch.makeUnsafe()
  readonly #isQuiet = Latch.makeUnsafe(true)
  /** Waits until nothing is left to report. */
  readonly flushed: Effect.Effect<void> = this.#isQuiet.await
  /**
   * The capacity last reported to the servers. `MustAsk` forces a command even without a change.
   */
  #reported: number | "MustAsk" = 0
  #attempts = 1
  /**
   * The time since which the full store has been refusing more than `parkedMax` results of this
   * worker, at least one of them from a job in a flow. It is reset when one of those results is
   * stored.
   */
  #fullSinceMs: number | undefined

  constructor(owner: Owner, lease: WorkerLease) {
    this.#owner = owner
    this.#lease = lease
  }

  /**
   * How long this worker has been blocked by a full store (see `#fullSinceMs`). `undefined` until
   * that has lasted for `stall.afterMs`.
   */
  get stalledMs(): number | undefined {
    const ms = this.#fullSinceMs === undefined ? 0 : this.#owner.queue.clock.elapsedMs - this.#fullSinceMs
    return ms < stall.afterMs ? undefined : ms
  }

  /** Keeps an end for the next command. */
  add(ended: Ended): void {
    this.#unsent.push(ended)
  }

  wake(): void {
    this.#isQuiet.closeUnsafe()
    this.#hasNews.openUnsafe()
  }

  /** Asks for jobs, even if nothing has changed. */
  ask(): void {
    this.#reported = "MustAsk"
    this.wake()
  }

  /** Sends the next command, when there is something to report. */
  readonly sendNext = Effect.fnUntraced({ self: this }, function*(this: WorkReporter) {
    const { jobs, queue } = this.#owner
    yield* this.#hasNews.await
    // Yield first, because a fiber that has just ended a job is about to ask for the next one. One
    // command can then report the end and ask for a job.
    if (this.#unsent.length > 0 || !jobs.isIdle) yield* Effect.yieldNow
    this.#hasNews.closeUnsafe()

    const batch = this.#takeBatch()
    const capacity = this.#capacityAfter(batch)
    const { canReceive, id: worker } = this.#lease
    if (worker === undefined || (batch.length === 0 && this.#isKnown(capacity))) return void this.#isQuiet.openUnsafe()

    const wasRefused = batch[0]?.isAlone === true
    const quickEnds = jobs.takeQuickEnds()
    const mayPrefetch = !this.#owner.isStopping && this.parked.size === 0 && !wasRefused
    const ahead = mayPrefetch ? Math.min(jobsMax, 2 * quickEnds) : 0
    this.#attempts = jobs.nextAttempts ?? this.#attempts
    this.#reported = capacity
    const ends = batch.flatMap(toEnds)
    const sent = yield* Effect.result(
      queue.send({ _tag: "Work", worker, ends, capacity, ahead, attempts: this.#attempts, canReceive })
    )
    if (Result.isFailure(sent)) return yield* this.#tryAgain(batch, sent.failure)

    for (const ended of batch) jobs.confirm(ended)
    if (batch[0]?.wasParked === true) this.#fullSinceMs = undefined
    if (wasRefused) this.parked.retryOldest()
    if (!jobs.hasPrefetched) this.wake()
    if (capacity > 0) this.#lease.answered(sent.success.isRegistered)
  })

  /**
   * Takes the next ends that fit into one command. Ends from a batch that the servers have refused
   * are taken one at a time.
   */
  #takeBatch(): ReadonlyArray<Ended> {
    const { keys } = this.#owner.queue
    const next = this.#unsent.slice(0, jobsMax)
    const [part = []] = toCommands(next, bytesOf, ({ job, outcome }) => jobsOf(keys, job, outcome))
    return this.#unsent.splice(0, part.some(({ isAlone }) => isAlone) ? 1 : part.length)
  }

  /** Returns the number of jobs that the worker can hold once these ends are stored. */
  #capacityAfter(batch: ReadonlyArray<Ended>): number {
    if (this.#owner.isStopping) return 0
    const refused = this.#unsent.filter(({ isAlone }) => isAlone).length
    const limit = this.stalledMs === undefined ? parkedMax : stall.parkedMax
    const unsent = this.#unsent.length - refused + Math.min(refused + this.parked.size, limit)
    return this.#owner.jobs.fibers + unsent + batch.filter(({ takesNext }) => takesNext).length
  }

  #isKnown(capacity: number): boolean {
    if (this.#reported === "MustAsk") return false
    // A lower capacity needs no command, because the worker gives back any job it has no room for.
    return this.#owner.isStopping ? this.#reported === 0 : capacity <= this.#reported
  }

  /**
   * Retries a failed batch. If it was refused for its size or a full store, its ends are sent one
   * by one. An end that is refused alone is made smaller, or parked until there is room.
   */
  #tryAgain(batch: ReadonlyArray<Ended>, error: RequestError): Effect.Effect<void> {
    const again = (some: ReadonlyArray<Ended>) =>
      Effect.sync(() => {
        this.#unsent.unshift(...some)
        this.ask()
      })
    const [one] = batch
    if (one === undefined || !isRefused(error)) return Effect.andThen(again(batch), Effect.sleep(reportRetryMs))
    if (one.isAlone !== true) return again(batch.map((each) => ({ ...each, isAlone: true })))
    const outcome = shrink(one.outcome, error, this.#owner.isClosing)
    if (outcome !== undefined) return again([{ ...one, outcome }])
    this.parked.park({ ...one, wasParked: true })
    if (this.parked.size > parkedMax && this.parked.hasFlows) this.#fullSinceMs ??= this.#owner.queue.clock.elapsedMs
    return Effect.andThen(again([]), this.#owner.warnOfRoom("results of finished jobs wait in this worker", error))
  }
}

const toEnds = ({ job: { id, revision }, outcome }: Ended): ReadonlyArray<AttemptEnd> => {
  const end = { id, revision, outcome }
  const { details } = outcome
  return details === undefined ? [end] : [{ id, revision, outcome: { _tag: "Explained", details } }, end]
}

/**
 * Estimates the servers' work to store an attempt's end, in units of one plain job. The cost
 * doubles if the servers must write a record of the job or an error. It also doubles for a job in a
 * group, because they must then let the group's next job run.
 */
export const jobsOf = (
  { root }: QueueClient["keys"],
  { id, header }: Pick<HeldJob, "id" | "header">,
  outcome: Ending
): number =>
  weightOf(root + id) * (keepMsOf(header) > 0 || "error" in outcome || "details" in outcome ? 2 : 1) *
  (header.options?.group ? 2 : 1)

/**
 * Returns an end's size in bytes. If the job's record is kept after completion, the payload counts
 * too, because the servers copy it into that record.
 */
const bytesOf = ({ job, outcome }: Ended): number =>
  job.id.length + textSize(outcome) + (outcome.details?.length ?? 0) +
  (keepMsOf(job.header) > 0 ? job.payload.length : 0)
