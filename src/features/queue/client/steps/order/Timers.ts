/**
 * Tracks the timers, such as `Effect.sleep` and `Effect.timeout`, that a handler starts outside of
 * its steps. A timer fires only when the sequencer lets it. The job's history notes when it fired
 * relative to the outcomes of *calls* (steps, `job.sleep` and waits), so that each later *run* of
 * the handler sees the same order.
 *
 * A timer has no name of its own, so it is identified by its duration and by the call that began or
 * ended last. If its duration varies, as with jitter, its position among the timers since that call
 * (`place`) identifies it.
 *
 * *Requests* outside of steps, such as HTTP requests, create different timers in each run, so a
 * replay never requires a recorded timer to appear. If the handler starts a timer that the history
 * lacks, the replay waits for it in real time, and checks which calls it interrupts.
 */
import * as Effect from "effect/Effect"
import { createHash } from "node:crypto"
import {
  briefWaitMs,
  notedFiringsMax,
  overlapMs,
  requestStayMs,
  timelyWakesMax,
  timeMax,
  timerStayMs
} from "../../../model/Limits.ts"
import type { LeaderClock } from "../../LeaderClock.ts"
import { type Gate, Timeline, type TimerFact } from "../records/History.ts"
import type { Wait } from "./OpenWaits.ts"
import { Requests } from "./Requests.ts"

export interface Timer {
  readonly name: string
  readonly place: string
  readonly ms: number
  /**
   * The time at which the timer began, by this machine's clock. An outage or the end of the replay
   * can set it to a later time.
   */
  sinceMs: number
  /** The due time that this run has stored for the timer, by the leader's clock. */
  storedMs?: number
  readonly resume: (leftMs: Effect.Effect<number>) => void
}

const hashOf = (text: string): string => createHash("sha256").update(text).digest("base64url").slice(0, 12)

/**
 * Returns true if two durations may belong to the same timer. Effect's jitter is up to a fifth
 * either way, and a pause that is computed from the clock varies too. If both durations are
 * multiples of 100 ms, they are assumed to be constants in the program, and must be equal.
 */
const isSimilar = (a: number, b: number): boolean =>
  a % 100 === 0 && b % 100 === 0 ? a === b : Math.max(a, b) <= 1.5 * Math.min(a, b) + briefWaitMs

export class Timers {
  readonly #clock: LeaderClock
  readonly requests: Requests
  readonly #pending = new Map<string, Timer>()
  readonly #unnoted = new Set<Timer>()
  readonly #facts: Array<TimerFact> = []
  /** The timers that the handler has cancelled after their due time was stored. */
  readonly #cancelled: Array<string> = []
  #timeline = new Timeline()
  /**
   * The latest beginning or end of a call. The names of new timers are derived from this `event`.
   * `timers` counts the timers that have begun since, and `counts` does so for each duration.
   */
  #anchor = { event: "", atMs: 0, timers: 0, counts: new Map<number, number>() }
  /** The names of the recorded timers that the handler has started again in this run. */
  readonly #resumed = new Set<string>()
  #offsetMs = 0
  #hasNewFiring = false
  /**
   * True once the run has got past its history: a call has a new outcome, or a timer has fired
   * anew.
   */
  #hasGoneOn = false
  #isLive = false
  #isClosed = false
  /** True if a timer has fired since the latest outcome. */
  hasFired = false

  constructor(clock: LeaderClock) {
    this.#clock = clock
    this.requests = new Requests(clock)
  }

  get size(): number {
    return this.#pending.size
  }

  /**
   * True if something has happened that the job's history doesn't have yet, such as a timer that
   * has begun or fired. It must be stored before the next call starts.
   */
  get hasNews(): boolean {
    return this.#facts.length > 0
  }

  load(timeline: Timeline): Effect.Effect<unknown> {
    this.#timeline = timeline
    return Effect.map(this.#clock.nowMs, (nowMs) => this.#offsetMs = nowMs - this.#clock.elapsedMs)
  }

  get #nowMs(): number {
    return Math.round(this.#offsetMs + this.#clock.elapsedMs)
  }

  noteEnd(call: string, isInterrupted: boolean): void {
    this.noteCall(`end ${call}`)
    this.hasFired &&= isInterrupted
    if (!isInterrupted) this.#hasGoneOn ||= this.#isLive
  }

  noteCall(event: string): void {
    this.#anchor = { event, atMs: this.#clock.elapsedMs, timers: 0, counts: new Map() }
  }

  noteDropped(call: string): void {
    if (!this.#timeline.unseen.has(call)) this.#facts.push(["dropped", call])
  }

  /**
   * Registers a timer of `ms`, and waits until it fires. Returns the milliseconds that the real
   * clock must still wait, as `WatchedClock.make` expects.
   */
  watch(ms: number, onChange: () => void): Effect.Effect<number> {
    return Effect.callback((resume) => {
      if (this.#isClosed) return resume(Effect.succeed(ms))
      const timer: Timer = { ...this.#identify(ms), ms, sinceMs: this.#clock.elapsedMs, resume }
      this.#pending.set(timer.name, timer)
      if (this.#timeline.timers.has(timer.name)) this.#resumed.add(timer.name)
      else this.#unnoted.add(timer)
      onChange()
      return Effect.sync(() => {
        if ((this.#storedMs(timer) ?? timeMax) < timeMax) this.#cancelled.push(timer.name)
        this.#remove(timer)
        onChange()
      })
    })
  }

  #identify(ms: number): Pick<Timer, "name" | "place"> {
    const { counts, event } = this.#anchor
    counts.set(ms, (counts.get(ms) ?? 0) + 1)
    const name = hashOf(`${ms} ${counts.get(ms)} ${event}`)
    const place = hashOf(`place ${++this.#anchor.timers} ${event}`)
    const stored = [name, place].flatMap((key) => this.#timeline.timers.get(key) ?? [])
      .find((one) => isSimilar(one.ms, ms) && !this.#resumed.has(one.name))
    return { name: stored?.name ?? (this.#resumed.has(name) ? name + place : name), place }
  }

  #note(timer: Timer): void {
    if (this.#unnoted.delete(timer)) this.#facts.push(["begun", timer.name, timer.ms, timer.place])
  }

  #storedMs(timer: Timer): number | undefined {
    return timer.storedMs ?? this.#timeline.timers.get(timer.name)?.due
  }

  #remove(timer: Timer): void {
    this.#pending.delete(timer.name)
    this.#unnoted.delete(timer)
  }

  /** Returns the time, by this machine's clock, at which a timer is due. */
  dueMs(timer: Timer | undefined): number {
    if (timer === undefined) return Infinity
    const storedMs = this.#timeline.timers.get(timer.name)?.due
    return storedMs === undefined ? timer.sinceMs + timer.ms : storedMs - this.#offsetMs
  }

  /**
   * Returns the timer that is due first. With `"Unknown"`, it looks only at the timers that the
   * history doesn't list.
   */
  first(among: "All" | "Unknown" = "All"): Timer | undefined {
    let first: Timer | undefined
    for (const timer of this.#pending.values()) {
      if (among === "Unknown" && this.#timeline.timers.has(timer.name)) continue
      if (this.dueMs(timer) < this.dueMs(first)) first = timer
    }
    return first
  }

  /** True if a pending timer was already due when the latest call began or ended. */
  get isOverdue(): boolean {
    return this.dueMs(this.first()) <= this.#anchor.atMs
  }

  /** Returns the first pending timer that an earlier run fired before this point in the history. */
  firedBefore({ fired }: Gate): Timer | undefined {
    return this.#pending.get(fired.find((name) => this.#pending.has(name)) ?? "")
  }

  /**
   * Returns true if this run has yet to begin or fire a timer that the history has before `gate`.
   */
  areBehind(gate: Gate): boolean {
    const missing = gate.timers.filter((name) => !this.#resumed.has(name))
    if (!this.#isLive) return missing.length > 0 || this.firedBefore(gate) !== undefined
    // The replay is over, but the handler may not yet have started the timer that was pending when
    // the job left its worker. A request can delay that timer in one branch of the handler, while
    // another branch reaches the end of the history.
    return !this.#hasGoneOn && missing.some((name) => this.#timeline.timers.get(name)?.due !== undefined)
  }

  /**
   * Returns true if a due timer must not fire yet. That is the case if it ran out while the job was
   * suspended, and the handler is repeating a request in this run. The timer may be that request's
   * timeout, and would end the request at once.
   */
  awaitsRequest(timer: Timer, limitAtMs: number): boolean {
    const { ms, sinceMs } = timer
    if (this.dueMs(timer) > sinceMs + overlapMs || this.#clock.elapsedMs >= sinceMs + ms) return false
    return this.requests.hasExternalWait ||
      this.#clock.elapsedMs < Math.min(sinceMs + requestStayMs, (sinceMs + limitAtMs) / 2, this.requests.untilMs)
  }

  fire(timer: Timer, isNew: boolean): void {
    if (isNew && this.#anchor.timers - this.size < notedFiringsMax) this.#note(timer)
    if (isNew && !this.#unnoted.has(timer)) this.#facts.push(["fired", timer.name, this.#nowMs])
    this.#remove(timer)
    this.hasFired = true
    this.#hasNewFiring ||= isNew
    this.#hasGoneOn ||= isNew
    timer.resume(Effect.succeed(0))
  }

  /**
   * Ends the replay. Unfinished steps now run again from their start, so the recorded timers that
   * are pending also count from now.
   */
  endReplay(): void {
    if (this.#isLive) return
    this.#isLive = true
    for (const timer of this.#pending.values()) {
      if (this.#timeline.timers.has(timer.name)) timer.sinceMs = this.#clock.elapsedMs
    }
  }

  /**
   * Runs `request`, which waits for the cluster. If it takes long, as in an outage, the timers are
   * postponed by that time. Otherwise, the outage would make a healthy step time out.
   */
  pausedFor<E>(request: Effect.Effect<void, E>): Effect.Effect<void, E> {
    if (this.size === 0) return request
    const sinceMs = this.#clock.elapsedMs
    return Effect.map(request, () => {
      const nowMs = this.#clock.elapsedMs
      if (nowMs - sinceMs < overlapMs) return
      for (const timer of this.#pending.values()) timer.sinceMs = Math.min(nowMs, timer.sinceMs + nowMs - sinceMs)
    })
  }

  /** Returns the facts about timers that are not stored yet, and forgets them. */
  takeFacts(): ReadonlyArray<TimerFact> {
    for (const timer of this.#unnoted) this.#note(timer)
    return this.#facts.splice(0)
  }

  /**
   * Returns true if a job that only waits must stay in its worker for its timers or requests.
   * `wakes` lists the timers that were pending each time the job left since its last outcome.
   */
  keepsJob(wakes: Timeline["wakes"], limitAtMs: number): boolean {
    const { atMs } = this.#anchor
    const halfMs = (atMs + limitAtMs) / 2
    // Stay while a request is open, because leaving would interrupt it. A pending timer may be that
    // request's timeout, and would then run out while the job is away. Likewise, a request that
    // races against a wait would always lose.
    if (this.requests.hasExternalWait) return true
    // Other waiting may never end, so it gets a limited time.
    const hasRival = this.size > 0 || this.requests.hasForkedRequest
    if (hasRival && this.#clock.elapsedMs < Math.min(this.requests.untilMs, halfMs)) return true
    const last = wakes.at(-1)
    if (last === undefined) return this.dueMs(this.first()) <= Math.min(atMs + timerStayMs, halfMs)
    // A timer whose duration differs in each run looks like a new timer to each run. If the job
    // left its worker to wait for such a timer, the next run would start it anew, and it would
    // never fire. So the job stays until the timer has fired.
    const isRenamed = last.some((name) => !this.#resumed.has(name))
    return isRenamed && !this.#hasNewFiring && this.first("Unknown") !== undefined
  }

  /**
   * Returns the shortest time for which a job stays suspended before this timer may wake it. It is
   * 0 at first, and grows once similar timers have woken the job several times. Otherwise a
   * repeating timer, such as a heartbeat, would keep waking the job throughout a long wait.
   */
  #pauseMs({ ms }: Timer, wakes: Timeline["wakes"]): number {
    const isLikeIt = (name: string): boolean => isSimilar(this.#timeline.timers.get(name)?.ms ?? 0, ms)
    const count = wakes.filter((names) => names.some(isLikeIt)).length
    return count < timelyWakesMax ? 0 : timerStayMs * 2 ** (count - timelyWakesMax)
  }

  /**
   * Prepares the job to leave: notes the due time of each pending timer for the history, and
   * returns one wait that ends with the earliest.
   */
  asWaits(wakes: Timeline["wakes"], offsetMs: number): ReadonlyArray<Wait> {
    // Revoke the stored due time of cancelled timers, such as the timeout of a request that
    // succeeded. The next run repeats that request, and would otherwise find its timeout expired.
    for (const name of this.#cancelled.splice(0)) this.#facts.push(["due", name, timeMax])
    let isLate = false
    let dueMs = timeMax
    for (const timer of this.#pending.values()) {
      const pauseMs = this.#pauseMs(timer, wakes)
      isLate ||= pauseMs > timer.ms
      let storedMs = this.#storedMs(timer)
      if (storedMs === undefined) {
        storedMs = timer.storedMs = Math.min(timeMax, Math.ceil(offsetMs + timer.sinceMs + Math.max(timer.ms, pauseMs)))
        this.#note(timer)
        this.#facts.push(["due", timer.name, storedMs])
      }
      dueMs = Math.min(dueMs, storedMs)
    }
    return this.size === 0
      ? []
      : [{ dueMs, isForChildren: false, isBackoff: true, timer: isLate ? "Late" : "OnTime" }]
  }

  /**
   * Lets the real clock finish the pending timers and any later ones, because finalizers and
   * detached fibers outlive the run.
   */
  close(): void {
    this.#isClosed = true
    this.hasFired = false
    this.#facts.length = 0
    for (const timer of this.#pending.values()) {
      this.#remove(timer)
      timer.resume(Effect.succeed(Math.max(1, timer.sinceMs + timer.ms - this.#clock.elapsedMs)))
    }
  }
}
