/**
 * Assigns SQL reads to child processes, so that slow reads don't delay quick ones.
 *
 * - Reads whose SQL text ran quickly the last time share one process, in batches.
 * - Other reads take turns in the processes for slow reads, in the order of their arrival.
 * - A read that has to wait for such a process meanwhile gets a *trial*: a run with a short time
 *   limit in one more process. The read with the fewest estimated rows goes first. Reads with the
 *   same quick SQL text share a trial, because a round trip to the process costs more than each
 *   read.
 *
 * Node can stop a statement only by ending its process, so a trial that times out is costly. The
 * order of the trials therefore decides how long a small lookup waits.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { slowReadsMax } from "../../model/Limits.ts"
import { TextCache } from "../../model/TextCache.ts"
import { HostError, type Timed } from "../SqliteProcess.ts"

/** A SQL text counts as quick if its last run took at most this many milliseconds. */
const quickMs = 10

/** The time limit of a trial, and of a read in the shared process, in milliseconds. */
export const trialMs = 200

/** The most reads that share a trial. */
const trialReadsMax = 100

/**
 * A read that is estimated to visit fewer rows than this gets a second trial. Its first may have
 * timed out only because the host stalled.
 */
const smallRows = 1000

/** The time limit of an estimate, in milliseconds. */
const estimateMs = 1000

/**
 * The most attempts of a read whose process ends while it runs. Without a limit, a statement that
 * crashes its process would be retried forever.
 */
const attemptsMax = 3

type Use<H, A> = (host: H, timed: Timed) => Effect.Effect<A, HostError>

export interface Read<H, A> {
  readonly sql: string
  readonly limitMs: number
  readonly run: Use<H, A>
  /** Guesses how many rows the read visits, without running it (`Reader.estimate`). */
  readonly estimate: Use<H, number>
}

interface Waiter<H> {
  readonly sql: string
  readonly mayShare: boolean
  /** Opens when the read has been assigned a process, which is then in `host`. */
  readonly turn: Latch.Latch
  host?: H | undefined
  /** The estimated number of rows that the read visits. Reads with fewer get their trial first. */
  rows: number
  isPutBack: boolean
}

export class ReadQueue<H> {
  /** All processes of this queue. Each one starts only when it is needed. */
  readonly hosts: ReadonlyArray<H>
  readonly #shared: H
  readonly #trial: H
  /** The number of reads in the present trial. */
  #inTrial = 0
  /**
   * The idle processes for slow reads. The most recently used one is taken first, so that the
   * others need not start.
   */
  readonly #free: Array<H>
  readonly #waiting = new Set<Waiter<H>>()
  /** The reads that wait for a trial. The last one is next. Some may have stopped waiting. */
  readonly #candidates: Array<Waiter<H>> = []
  /** The reads that wait for the estimate of each text. */
  readonly #estimating = new Map<string, Array<Waiter<H>>>()
  /** The milliseconds that each text has needed the last time. */
  readonly #times = new TextCache<number>()

  constructor(open: () => H) {
    this.#shared = open()
    this.#trial = open()
    this.#free = Array.from({ length: slowReadsMax }, open)
    this.hosts = [this.#shared, this.#trial, ...this.#free]
  }

  #isQuick({ mayShare, sql }: Pick<Waiter<H>, "mayShare" | "sql">): boolean {
    return mayShare && (this.#times.get(sql) ?? Infinity) <= quickMs
  }

  /**
   * Runs a read in `host`. If the read must run again, its error is returned as a value. That
   * happens if the process ended before the read began, or if the read exceeded `trialMs` in the
   * shared process or in a trial.
   */
  #runOn<A>(host: H, { limitMs, run, sql }: Read<H, A>): Effect.Effect<A | HostError, HostError> {
    const onTime = (ms: number): void => void this.#times.set(sql, ms)
    const isShort = limitMs > trialMs && (host === this.#shared || host === this.#trial)
    return Effect.catchIf(
      run(host, { limitMs: isShort ? trialMs : limitMs, onTime }),
      ({ isPassedOver, isTimeout }) => isPassedOver === true || (isShort && isTimeout === true),
      Effect.succeed
    )
  }

  /**
   * Queues a read for a trial, ordered by `rows`. Among reads with the same estimate the newest
   * goes first, so that it doesn't wait for a backlog.
   */
  #addCandidate(waiter: Waiter<H>, rows: number, isPutBack: boolean): void {
    waiter.rows = rows
    waiter.isPutBack = isPutBack
    this.#candidates.splice(this.#candidates.findLastIndex((one) => one.rows >= rows) + 1, 0, waiter)
  }

  #assign(): void {
    for (const waiter of this.#waiting) {
      if (this.#free.length === 0) break
      if (waiter.host !== undefined) continue
      waiter.host = this.#free.pop()
      waiter.turn.openUnsafe()
    }
    for (let quickSql, waiter; (waiter = this.#candidates.at(-1)) !== undefined;) {
      const mayJoin = waiter.sql === quickSql && waiter.mayShare && this.#inTrial < trialReadsMax
      if (this.#inTrial > 0 && !mayJoin) break
      this.#candidates.pop()
      if (!this.#waiting.has(waiter) || waiter.host !== undefined) continue
      // If the same SQL was slow last time, move the read to the back. It still gets a trial,
      // because it may be quick with other values.
      if (!waiter.isPutBack && (this.#times.get(waiter.sql) ?? 0) > trialMs) {
        this.#addCandidate(waiter, Infinity, true)
        continue
      }
      if (this.#inTrial++ === 0 && this.#isQuick(waiter)) quickSql = waiter.sql
      waiter.host = this.#trial
      waiter.turn.openUnsafe()
    }
  }

  #release(waiter: Waiter<H>): void {
    if (waiter.host === this.#trial) this.#inTrial--
    else if (waiter.host !== undefined) this.#free.push(waiter.host)
    waiter.host = undefined
    waiter.turn.closeUnsafe()
    this.#assign()
  }

  /**
   * Estimates the rows that a read visits, and then queues it for a trial. It must not be
   * interrupted, because other reads with the same SQL text wait for the same estimate.
   */
  #requestTrial(waiter: Waiter<H>, { estimate, sql }: Read<H, unknown>): Effect.Effect<void> {
    const waiters = this.#estimating.get(sql) ?? []
    if (waiters.push(waiter) > 1) return Effect.void
    this.#estimating.set(sql, waiters)
    const rows = estimate(this.#shared, { limitMs: estimateMs }).pipe(
      Effect.retry({ while: ({ isPassedOver }) => isPassedOver === true }),
      Effect.orElseSucceed(() => Infinity)
    )
    return Effect.map(rows, (estimated) => {
      this.#estimating.delete(sql)
      for (const one of waiters) this.#addCandidate(one, estimated, false)
      this.#assign()
    })
  }

  #inTurn<A>(read: Read<H, A>, mayShare: boolean): Effect.Effect<A, HostError> {
    const waiter: Waiter<H> = { sql: read.sql, mayShare, turn: Latch.makeUnsafe(), rows: 0, isPutBack: false }
    const trial = Effect.uninterruptible(Effect.suspend(() => this.#requestTrial(waiter, read)))
    const inTurns = Effect.gen({ self: this }, function*() {
      this.#waiting.add(waiter)
      this.#assign()
      if (waiter.host === undefined) yield* trial
      for (;;) {
        yield* waiter.turn.await
        // Uninterruptible, because the process stays busy with the read even if the caller gives
        // up.
        const answer = yield* Effect.uninterruptible(this.#runOn(waiter.host as H, read))
        if (!(answer instanceof HostError)) return answer
        if (answer.isPassedOver === true) this.#addCandidate(waiter, waiter.rows, waiter.isPutBack)
        else if (waiter.rows < smallRows) this.#addCandidate(waiter, smallRows, true)
        this.#release(waiter)
      }
    })
    return Effect.ensuring(
      inTurns,
      Effect.sync(() => {
        this.#waiting.delete(waiter)
        this.#release(waiter)
      })
    )
  }

  /** Runs a read, and retries it if its process ends, for at most `attemptsMax` attempts. */
  run<A>(read: Read<H, A>, attempt = 1): Effect.Effect<A, HostError> {
    // Later attempts run alone, so that a statement that ends its process fails no other one.
    const mayShare = attempt === 1
    const answered = this.#isQuick({ sql: read.sql, mayShare })
      ? Effect.flatMap(
        this.#runOn(this.#shared, read),
        (one) => one instanceof HostError ? this.run(read) : Effect.succeed(one)
      )
      : this.#inTurn(read, mayShare)
    return Effect.catchIf(
      answered,
      ({ hasEnded }) => hasEnded === true && attempt < attemptsMax,
      () => this.run(read, attempt + 1)
    )
  }
}
