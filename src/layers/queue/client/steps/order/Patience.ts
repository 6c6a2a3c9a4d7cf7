/**
 * Decides how long a replay waits for the calls that earlier runs had begun. Either code outside of
 * steps is still on its way to them, or the work has changed and never makes them.
 */
import { changedWorkMs, missingCallMs, rivalMsMax } from "../../../model/Limits.ts"
import type { LeaderClock } from "../../LeaderClock.ts"
import type { Gate, Timeline } from "../records/History.ts"

export class Patience {
  readonly #clock: LeaderClock
  readonly #limitAtMs: number
  readonly #startMs: number
  /** The beginnings of the steps that a timer of the work may be racing, the oldest first. */
  readonly #rivals = new Map<string, number>()
  #interruptedAgeMs = 0
  #blockedSinceMs: number | undefined
  /** Halves with each jump, so that a changed loop does not wait in each round. */
  #ms = missingCallMs

  constructor(clock: LeaderClock, limitAtMs: number) {
    this.#clock = clock
    this.#limitAtMs = limitAtMs
    this.#startMs = clock.elapsedMs
  }

  /** Returns the time that a later run may need to begin this call, or 0 if the usual one does. */
  begin(id: string, isWait: boolean, isReaction: boolean): number {
    const nowMs = this.#clock.elapsedMs
    const [oldestMs = nowMs] = this.#rivals.values()
    const ageMs = Math.ceil(Math.max(nowMs - oldestMs, this.#interruptedAgeMs))
    if (this.#rivals.size === 0) this.#interruptedAgeMs = 0
    if (!isWait) this.#rivals.set(id, nowMs)
    if (!isReaction) return Math.ceil(nowMs - this.#startMs) + 1
    return ageMs > missingCallMs / 2 ? Math.min(ageMs, rivalMsMax) : 0
  }

  /** With `isTimedOut`, something other than an outcome has interrupted the call. */
  exit(id: string, isTimedOut: boolean): void {
    const ageMs = isTimedOut ? this.#clock.elapsedMs - (this.#rivals.get(id) ?? this.#startMs) : 0
    this.#interruptedAgeMs = Math.max(this.#interruptedAgeMs, ageMs)
    this.#rivals.delete(id)
    this.#blockedSinceMs = undefined
  }

  /** Returns the time for which the calls in `asking` still wait at a gate. */
  leftMs(
    { begunAt, reopenedAt, entryOf }: Timeline,
    gate: Gate,
    position: number,
    asking: ReadonlyArray<string>
  ): number {
    const nowMs = this.#clock.elapsedMs
    const sinceMs = this.#blockedSinceMs ??= nowMs
    const mustRun = (id: string): boolean => !entryOf.has(id) && (reopenedAt.has(id) || !begunAt.has(id))
    const isRetry = gate.slowMs === 0 && asking.some((id) => mustRun(id) && reopenedAt.has(id))
    // A timer of the work must not end a step that only waits for its turn.
    if (gate.isLifted === true || gate.isGuessed === true || isRetry || asking.every(mustRun)) {
      return sinceMs + Math.min(this.#ms, changedWorkMs) - nowMs
    }
    const isOnCourse = asking.every((id) => !mustRun(id) && (begunAt.get(id) ?? Infinity) <= position)
    const slowMs = isOnCourse ? Math.min(2 * gate.slowMs, this.#limitAtMs - sinceMs - 2 * missingCallMs) : 0
    return sinceMs + this.#ms + Math.max(0, slowMs) - nowMs
  }

  jump(): void {
    this.#ms = Math.floor(this.#ms / 2)
    this.#blockedSinceMs = undefined
  }
}
