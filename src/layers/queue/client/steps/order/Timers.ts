/**
 * The timers of a handler with Effect, outside of its steps. They fire only when the sequencer gives
 * them the turn, and the history notes their place among the outcomes.
 *
 * A timer has no name of its own, so its name follows from its duration and from the call that has
 * begun or ended last. Jitter or changed code gives it another name, so a replay never requires a
 * timer. It waits for an unknown one in real time, and checks the calls that this ends.
 */
import * as Effect from "effect/Effect"
import { createHash } from "node:crypto"
import { notedFiringsMax, overlapMs, timelyWakesMax, timeMax, timerStayMs } from "../../../model/Limits.ts"
import type { LeaderClock } from "../../LeaderClock.ts"
import { type Gate, Timeline, type TimerFact } from "../records/History.ts"
import type { Wait } from "./OpenWaits.ts"

export interface Timer {
  readonly name: string
  readonly ms: number
  /** The time of this machine from which it counts. */
  sinceMs: number
  /** Its stored end, by the leader's clock. */
  storedMs?: number
  readonly resume: (leftMs: Effect.Effect<number>) => void
}

export class Timers {
  readonly #clock: LeaderClock
  readonly #pending = new Map<string, Timer>()
  readonly #unnoted = new Set<string>()
  readonly #facts: Array<TimerFact> = []
  #timeline = new Timeline()
  /** The latest beginning or end of a call, and the timers since then by their durations. */
  #anchor = { event: "", atMs: 0, firings: 0, counts: new Map<number, number>() }
  /** The names of the timers with a stored end that this run has begun. */
  readonly #resumed = new Set<string>()
  #offsetMs = 0
  #hasNewFiring = false
  #isLive = false
  #isClosed = false
  /** True if a timer has fired since the latest outcome. */
  hasFired = false

  constructor(clock: LeaderClock) {
    this.#clock = clock
  }

  get size(): number {
    return this.#pending.size
  }

  /** True if a timer has fired, so that the history must have it before the next call starts. */
  get hasNews(): boolean {
    return this.#facts.length > 0
  }

  load(timeline: Timeline): Effect.Effect<unknown> {
    this.#timeline = timeline
    if (timeline.timers.size === 0) return Effect.void
    return Effect.map(this.#clock.nowMs, (nowMs) => this.#offsetMs = nowMs - this.#clock.elapsedMs)
  }

  noteCall(event: string): void {
    this.#anchor = { event, atMs: this.#clock.elapsedMs, firings: 0, counts: new Map() }
  }

  noteDropped(call: string): void {
    if (!this.#timeline.unseen.has(call)) this.#facts.push(["dropped", call])
  }

  /** See `WatchedClock.make`. */
  watch(ms: number, onChange: () => void): Effect.Effect<number> {
    return Effect.callback((resume) => {
      if (this.#isClosed) return resume(Effect.succeed(ms))
      const { counts, event } = this.#anchor
      counts.set(ms, (counts.get(ms) ?? 0) + 1)
      const name = createHash("sha256").update(`${ms} ${counts.get(ms)} ${event}`).digest("base64url").slice(0, 12)
      this.#pending.set(name, { name, ms, sinceMs: this.#clock.elapsedMs, resume })
      this.#unnoted.add(name)
      onChange()
      return Effect.sync(() => {
        this.#remove(name)
        onChange()
      })
    })
  }

  #remove(name: string): void {
    this.#pending.delete(name)
    this.#unnoted.delete(name)
    if (this.#timeline.timers.has(name)) this.#resumed.add(name)
  }

  /** Returns the time of this machine at which a timer is due. */
  dueMs(timer: Timer | undefined): number {
    if (timer === undefined) return Infinity
    const storedMs = this.#timeline.timers.get(timer.name)
    return storedMs === undefined ? timer.sinceMs + timer.ms : storedMs - this.#offsetMs
  }

  /** Returns the timer that is due first. Only the history fires the known ones of a replay. */
  first(among: "All" | "Unknown" = "All"): Timer | undefined {
    let first: Timer | undefined
    for (const timer of this.#pending.values()) {
      if (among === "Unknown" && this.#timeline.timers.has(timer.name)) continue
      if (this.dueMs(timer) < this.dueMs(first)) first = timer
    }
    return first
  }

  /** True if a timer was due when the latest call began or ended. */
  get isOverdue(): boolean {
    return this.dueMs(this.first()) <= this.#anchor.atMs
  }

  /** Returns the next timer that has fired before this point in an earlier run. */
  firedBefore({ fired }: Gate): Timer | undefined {
    return this.#pending.get(fired.find((name) => this.#pending.has(name)) ?? "")
  }

  fire({ name, resume }: Timer, isNew: boolean): void {
    this.#remove(name)
    this.hasFired = true
    this.#hasNewFiring ||= isNew
    if (isNew && ++this.#anchor.firings <= notedFiringsMax) this.#facts.push(["fired", name])
    resume(Effect.succeed(0))
  }

  /** Restarts the timers that the replay has held back, as the open steps start again. */
  endReplay(): void {
    if (this.#isLive) return
    this.#isLive = true
    for (const timer of this.#pending.values()) {
      if (this.#timeline.timers.has(timer.name)) timer.sinceMs = this.#clock.elapsedMs
    }
  }

  /** Stops the timers while an outage delays a request, so that it times out no healthy step. */
  pausedFor<E>(request: Effect.Effect<void, E>): Effect.Effect<void, E> {
    if (this.size === 0) return request
    const sinceMs = this.#clock.elapsedMs
    return Effect.map(request, () => {
      const nowMs = this.#clock.elapsedMs
      if (nowMs - sinceMs < overlapMs) return
      for (const timer of this.#pending.values()) timer.sinceMs = Math.min(nowMs, timer.sinceMs + nowMs - sinceMs)
    })
  }

  /** Returns the facts that the history lacks. */
  takeFacts(): ReadonlyArray<TimerFact> {
    for (const name of this.#unnoted) if (!this.#timeline.timers.has(name)) this.#facts.push(["pending", name])
    this.#unnoted.clear()
    return this.#facts.splice(0)
  }

  /** Returns true if a job that only waits must stay in its worker. See `Timeline.wakes`. */
  keepsJob(wakes: Timeline["wakes"], limitAtMs: number): boolean {
    const last = wakes.at(-1)
    if (last === undefined) {
      const { atMs } = this.#anchor
      return this.dueMs(this.first()) <= Math.min(atMs + timerStayMs, (atMs + limitAtMs) / 2)
    }
    // A timer with jitter has another name in each run, and would begin again for ever.
    const isRenamed = last.some((name) => !this.#pending.has(name) && !this.#resumed.has(name))
    return isRenamed && !this.#hasNewFiring && this.first("Unknown") !== undefined
  }

  /** Notes the ends of all timers, and returns the wait for the first one. */
  asWaits(wakes: Timeline["wakes"], offsetMs: number): ReadonlyArray<Wait> {
    // A heartbeat would otherwise wake its job for as long as that waits.
    const pauseMs = wakes.length < timelyWakesMax ? 0 : timerStayMs * 2 ** (wakes.length - timelyWakesMax)
    let dueMs = timeMax
    for (const timer of this.#pending.values()) {
      let storedMs = timer.storedMs ?? this.#timeline.timers.get(timer.name)
      if (storedMs === undefined) {
        storedMs = timer.storedMs = Math.min(timeMax, Math.ceil(offsetMs + timer.sinceMs + Math.max(timer.ms, pauseMs)))
        this.#unnoted.delete(timer.name)
        this.#facts.push(["due", timer.name, storedMs])
      }
      dueMs = Math.min(dueMs, storedMs)
    }
    return this.size === 0
      ? []
      : [{ dueMs, isForChildren: false, isBackoff: true, timer: pauseMs > 0 ? "Late" : "OnTime" }]
  }

  /** Hands all timers back to the clock, because finalizers and detached fibers outlive the run. */
  close(): void {
    this.#isClosed = true
    this.hasFired = false
    this.#facts.length = 0
    for (const { ms, name, resume, sinceMs } of this.#pending.values()) {
      this.#remove(name)
      resume(Effect.succeed(Math.max(1, sinceMs + ms - this.#clock.elapsedMs)))
    }
  }
}
