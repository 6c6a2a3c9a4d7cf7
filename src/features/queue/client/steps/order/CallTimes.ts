/**
 * Measures how long a handler's code outside of steps, such as a timer, takes before it begins a
 * *call* (a step, sleep or wait). The job's history stores that time, so that a replay of the
 * handler waits long enough for the call.
 */
import { missingCallMs, rivalMsMax } from "../../../model/Limits.ts"
import type { LeaderClock } from "../../LeaderClock.ts"

export class CallTimes {
  readonly #clock: LeaderClock
  readonly #startMs: number
  /**
   * The start times of the open steps, the oldest first. A timer of the handler may be racing them.
   */
  readonly #rivals = new Map<string, number>()
  #interruptedAgeMs = 0

  constructor(clock: LeaderClock) {
    this.#clock = clock
    this.#startMs = clock.elapsedMs
  }

  get runMs(): number {
    return Math.ceil(this.#clock.elapsedMs - this.#startMs) + 1
  }

  /**
   * Notes that a call begins. Returns how long a replay should wait for this call to begin, or 0 if
   * the default wait is enough. `isReaction` is true if the handler makes the call right after the
   * handler has started or has got another call's outcome, and so has not waited for a timer or a
   * request.
   */
  begin(id: string, isWait: boolean, isReaction: boolean): number {
    const nowMs = this.#clock.elapsedMs
    const [oldestMs = nowMs] = this.#rivals.values()
    const ageMs = Math.ceil(Math.max(nowMs - oldestMs, this.#interruptedAgeMs))
    if (this.#rivals.size === 0) this.#interruptedAgeMs = 0
    if (!isWait) this.#rivals.set(id, nowMs)
    if (!isReaction) return this.runMs
    return ageMs > missingCallMs / 2 ? Math.min(ageMs, rivalMsMax) : 0
  }

  /**
   * Notes that a call has ended. `isTimedOut` is true if the call was interrupted, and not in
   * reaction to another call's outcome. The likely cause is then a timeout in the handler.
   */
  exit(id: string, isTimedOut: boolean): void {
    const ageMs = isTimedOut ? this.#clock.elapsedMs - (this.#rivals.get(id) ?? this.#startMs) : 0
    this.#interruptedAgeMs = Math.max(this.#interruptedAgeMs, ageMs)
    this.#rivals.delete(id)
  }
}
