/**
 * Measures how long the state machine takes for one piece of work (rule L9): a batch of commands, a
 * query, or a copy of its state. Each blocks the apply loop. If such work never ends, a leader must
 * step down, just as it would for a stalled disk. But it must not step down if its state machine is
 * merely slow.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { Stall } from "../../status/NodeStatus.ts"

/**
 * Slow earlier work raises the time after which work counts as stalled (see `stall`), but to at
 * most this many milliseconds.
 */
const patienceMsMax = 30_000

export class ApplyMonitor {
  #current: Omit<Stall, "ms"> = { work: "Apply", from: 0, to: 0 }
  #sinceMs = Infinity
  /** The duration of the slowest completed work. */
  #longestMs = 0
  #isExcluded = false
  readonly #now: () => number
  readonly #patienceMs: (() => number) | undefined

  /**
   * `now` returns monotonic milliseconds. `patienceMs` returns how long the machine allows its
   * current work to take before it counts as stalled.
   */
  constructor(now: () => number, patienceMs?: () => number) {
    this.#patienceMs = patienceMs
    this.#now = now
  }

  /**
   * Runs `effect` and watches it until it ends. `current` describes the work. Interrupted work
   * doesn't count as a measure of the machine's speed.
   */
  during<A, E, R>(current: Omit<Stall, "ms">, effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    return Effect.suspend(() => this.begin(current, () => effect))
  }

  /** Like `during`, but calls `work` immediately instead of when the result runs (`Eager.ts`). */
  begin<A, E, R>(current: Omit<Stall, "ms">, work: () => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    this.#current = current
    this.#sinceMs = this.#now()
    const begun = work()
    if (!Exit.isExit(begun)) return Effect.onExitPrimitive(begun, (exit) => void this.#end(exit))
    this.#end(begun)
    return begun
  }

  get isWorking(): boolean {
    return this.#sinceMs !== Infinity
  }

  #end(exit: Exit.Exit<unknown, unknown>): void {
    if (!Exit.hasInterrupts(exit)) this.#longestMs = Math.max(this.#longestMs, this.#now() - this.#sinceMs)
    this.#sinceMs = Infinity
  }

  /**
   * Runs `effect`, which waits for the disk. The current work doesn't count as stalled meanwhile,
   * because a leader with a stalled disk steps down anyway. Calls must not overlap.
   */
  excluding<A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    return Effect.suspend(() => {
      const beganMs = this.#now()
      this.#isExcluded = true
      return Effect.ensuring(
        effect,
        Effect.sync(() => {
          const nowMs = this.#now()
          this.#isExcluded = false
          // Move the start of the current work forward by the part of the wait that overlapped it.
          // That may be less than the whole wait, because other work may have begun or ended in the
          // meantime.
          this.#sinceMs += nowMs - Math.max(beganMs, Math.min(this.#sinceMs, nowMs))
        })
      )
    })
  }

  /**
   * Returns the current work if it has stalled, which means that it takes longer than `stallMs` and
   * twice as long as any work before. The limit thus adapts: a state machine that is merely slow
   * makes a leader step down once or twice at first, and then no more.
   */
  stall(nowMs: number, stallMs: number): Stall | undefined {
    const ms = nowMs - this.#sinceMs
    const patienceMs = Math.max(stallMs, Math.min(2 * this.#longestMs, patienceMsMax))
    return ms >= patienceMs && !this.#isExcluded && ms >= (this.#patienceMs?.() ?? 0)
      ? { ...this.#current, ms }
      : undefined
  }
}
