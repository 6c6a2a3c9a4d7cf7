/**
 * Counts down the time to live of all leases during one term of a leader. `LeaseKeeper.ts` explains
 * the rules.
 *
 * When the term begins, every lease gets its full time to live again. Computing the deadlines of
 * 300,000 leases takes half a second, during which a leader must send heartbeats. So this class
 * reads the leases a thousand at a time, and yields in between. A lease that it has not read yet
 * expires one time to live after the term began.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Leader } from "../../../services/StateMachine.ts"
import * as Timer from "../../../services/time/Timer.ts"
import type { Grant, GrantTable } from "../store/Replica.ts"
import { LeaseDeadlines } from "./LeaseDeadlines.ts"

/**
 * The maximum number of revocations in flight. It is small so that revocations take little
 * throughput from the clients' writes, even if thousands of leases end together.
 */
const revocationsMax = 16

/** The pause before a revocation that failed is proposed again, in milliseconds. */
const retryMs = 200

/**
 * If the timer fires more than `pausedMs` late, the process was paused and could not read
 * keep-alives. No lease then ends for another `graceMs`, so that clients can still renew.
 */
const pausedMs = 100
const graceMs = 500

/** The number of leases that are read between two yields. Reading them takes about 2 ms. */
const sliceLeases = 1000

export class LeaseTerm {
  readonly #leases: GrantTable
  readonly #revocation: (lease: number, grantRevision: LogIndex) => Uint8Array
  readonly #leader: Leader
  /**
   * The deadlines of the leases that were read at the start of the term, or were granted or renewed
   * since. This table can lag behind `#leases`, which may already contain the effects of a command
   * that is still being applied.
   */
  #deadlines = new LeaseDeadlines()
  /** Leases whose revocation was proposed. They can't be renewed any more. */
  #ending = new Map<number, Grant>()
  /** The moment from which the time to live of all leases counts anew. */
  #beganMs = 0
  /** Iterates over the leases that existed at `#beganMs`; `undefined` once all are read. */
  #unread: Iterator<readonly [lease: number, grant: Grant]> | undefined
  /**
   * Leases that were granted, renewed or ended since `#beganMs`. `#unread` still yields their older
   * state, which must be ignored.
   */
  #changed = new Set<number>()
  /** Open while there are leases to read. */
  readonly #isReading = Latch.makeUnsafe()
  /** Open while some lease has expired and is waiting to be revoked. */
  readonly #isDue = Latch.makeUnsafe()
  readonly #timer: Timer.Timer
  #armedMs = Infinity
  /** No lease ends before this time. It is set after a pause of the process (see `graceMs`). */
  #graceUntilMs = -Infinity
  /** Stops tracking changes of the leases. Call it when the term ends. */
  readonly close: () => void

  constructor(leases: GrantTable, revocation: (lease: number, grantRevision: LogIndex) => Uint8Array, leader: Leader) {
    this.#leases = leases
    this.#revocation = revocation
    this.#leader = leader
    this.#timer = Timer.make(leader.now, () => this.#onTimer())
    this.close = leases.onChanged((lease, grant) => this.#onChanged(lease, grant))
    this.#restart()
  }

  get driftPercent(): number {
    return this.#leader.clockDriftPercentMax
  }

  /** Returns the grant and the deadline of a lease, or `undefined` if it can't be renewed. */
  #find(lease: number): { readonly grant: Grant; readonly deadlineMs: number } | undefined {
    const known = this.#deadlines.get(lease)
    if (known !== undefined || this.#unread === undefined || this.#changed.has(lease)) return known
    const grant = this.#leases.get(lease)
    return grant === undefined ? undefined : { grant, deadlineMs: this.#beganMs + grant.ttlMs }
  }

  #noteChange(lease: number): void {
    if (this.#unread !== undefined) this.#changed.add(lease)
  }

  #set(lease: number, grant: Grant, deadlineMs: number): void {
    this.#deadlines.set(lease, grant, deadlineMs)
    // If a deadline is only extended, the timer needs no reset: it fires early, and is then set
    // again.
    if (this.#deadlines.first?.lease === lease) this.#arm(deadlineMs)
  }

  /**
   * Restarts the time of a lease whose keep-alive arrived at `arrivedMs`, and returns its time to
   * live. Returns 0 if the lease has ended, and `undefined` if its revocation is proposed but not
   * yet applied.
   */
  renew(lease: number, arrivedMs: number): number | undefined {
    const known = this.#find(lease)
    if (known === undefined) return this.#ending.has(lease) ? undefined : 0
    const { deadlineMs, grant } = known
    if (arrivedMs + grant.ttlMs > deadlineMs) {
      this.#noteChange(lease)
      this.#set(lease, grant, arrivedMs + grant.ttlMs)
    }
    return grant.ttlMs
  }

  /**
   * Stops the countdown of a lease for a test, and returns a function that resumes it. See
   * `TestHooks.SuspendLease`.
   */
  suspend(lease: number): (() => void) | undefined {
    const known = this.#find(lease)
    if (known === undefined) return undefined
    const { deadlineMs, grant } = known
    const leftMs = deadlineMs - this.#leader.now()
    this.#noteChange(lease)
    this.#set(lease, grant, Infinity)
    return () => this.#set(lease, grant, this.#leader.now() + leftMs)
  }

  remainingMs(lease: number): number | undefined {
    if (this.#ending.has(lease)) return 0
    const known = this.#find(lease)
    return known === undefined ? undefined : Math.max(0, Math.round(known.deadlineMs - this.#leader.now()))
  }

  /** Revokes the leases whose time is over. */
  get run(): Effect.Effect<never> {
    const revoking = Array.from({ length: revocationsMax }, () => Effect.forever(this.#revokeNext))
    const reading = Effect.forever(this.#readSlice)
    const all = Effect.all([this.#timer.run, reading, ...revoking], { concurrency: "unbounded" })
    return Effect.andThen(all, Effect.never)
  }

  /** Restarts the time of all leases. */
  #restart(): void {
    this.#beganMs = this.#leader.now()
    this.#changed = new Set()
    this.#unread = this.#leases.all()[Symbol.iterator]()
    this.#isReading.openUnsafe()
  }

  readonly #readSlice = Effect.suspend(() => {
    for (let i = 0; i < sliceLeases; i++) {
      const next = this.#unread?.next()
      if (next === undefined || next.done === true) {
        this.#unread = undefined
        this.#changed = new Set()
        this.#isReading.closeUnsafe()
        return this.#isReading.await
      }
      const [lease, grant] = next.value
      if (!this.#changed.has(lease)) this.#set(lease, grant, this.#beganMs + grant.ttlMs)
    }
    return Effect.yieldNow
  })

  #onChanged(lease: number | undefined, grant: Grant | undefined): void {
    if (lease === undefined) {
      this.#deadlines = new LeaseDeadlines()
      this.#ending = new Map()
      return this.#restart()
    }
    this.#noteChange(lease)
    this.#ending.delete(lease)
    if (grant === undefined) this.#deadlines.delete(lease)
    else this.#set(lease, grant, this.#leader.now() + grant.ttlMs)
  }

  #arm(atMs = Infinity): void {
    this.#armedMs = atMs
    this.#timer.arm(atMs)
  }

  #notePause(nowMs: number): void {
    if (nowMs - this.#armedMs <= pausedMs) return
    this.#graceUntilMs = nowMs + graceMs
    this.#arm(this.#graceUntilMs)
  }

  #onTimer(): void {
    const nowMs = this.#leader.now()
    this.#notePause(nowMs)
    // Keep the timer running, because a pause of the process is only noticed when the timer fires
    // late. All revoking fibers may be busy for a long time, and would not set it.
    this.#arm(nowMs + pausedMs)
    this.#isDue.openUnsafe()
  }

  readonly #revokeNext = Effect.suspend(() => {
    const first = this.#deadlines.first
    const nowMs = this.#leader.now()
    // Check for a pause of the process here too. After one, this fiber may run before the late
    // timer does, and would revoke the next lease without any grace.
    this.#notePause(nowMs)
    const dueMs = Math.max(first?.deadlineMs ?? Infinity, this.#graceUntilMs)
    if (first !== undefined && dueMs <= nowMs) return this.#revoke(first.lease, first.grant)
    this.#isDue.closeUnsafe()
    this.#arm(dueMs)
    return this.#isDue.await
  })

  #revoke(lease: number, grant: Grant): Effect.Effect<void> {
    this.#noteChange(lease)
    this.#deadlines.delete(lease)
    this.#ending.set(lease, grant)
    const proposed = Effect.suspend(() => this.#leader.propose(this.#revocation(lease, grant.revision)))
    // Propose again until the revocation has been applied here, whatever the proposal returns.
    const isLeft = Effect.map(Effect.exit(proposed), () => this.#ending.get(lease) === grant)
    return Effect.asVoid(Effect.repeat(isLeft, { while: (isLeft) => isLeft, schedule: Schedule.spaced(retryMs) }))
  }
}
