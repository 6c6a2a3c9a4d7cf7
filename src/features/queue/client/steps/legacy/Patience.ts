/**
 * Decides how long a replay waits for the handler to make a call (a step, sleep or wait) that an
 * earlier run of the handler made. The call can be missing because slow code outside of steps comes
 * before it, or because the handler has changed and will never make it.
 *
 * Only stored jobs need this: those whose steps began in `queue.work` (`ReleasedRules.ts`).
 */
import { changedWorkMs, missingCallMs } from "../../../model/Limits.ts"
import type { Blocked } from "../order/Replay.ts"
import type { Timeline } from "../records/History.ts"

export class Patience {
  readonly #limitAtMs: number
  /**
   * The time to wait for a missing call. It halves whenever the replay gives up and skips ahead, so
   * that a loop whose code has changed doesn't wait the full time in each round.
   */
  #ms = missingCallMs

  constructor(limitAtMs: number) {
    this.#limitAtMs = limitAtMs
  }

  /**
   * Returns how long the replay waits for a missing call, from `sinceMs` on. `asking` has the calls
   * that the handler has already made, and that are held back meanwhile.
   */
  ms(
    { begunAt, reopenedAt, entryOf }: Timeline,
    { gate, position }: Blocked,
    asking: ReadonlyArray<string>,
    sinceMs: number
  ): number {
    const mustRun = (id: string): boolean => !entryOf.has(id) && (reopenedAt.has(id) || !begunAt.has(id))
    const isRetry = gate.slowMs === 0 && asking.some((id) => mustRun(id) && reopenedAt.has(id))
    // Wait only briefly if a held-back step probably has to run, or if the records are too old to
    // show the order of calls reliably (`isGuessed`). Otherwise, a timeout in the handler could end
    // a step that had no chance to run.
    if (gate.isLifted === true || gate.isGuessed === true || isRetry || asking.every(mustRun)) {
      return Math.min(this.#ms, changedWorkMs)
    }
    const isOnCourse = asking.every((id) => !mustRun(id) && (begunAt.get(id) ?? Infinity) <= position)
    const slowMs = isOnCourse ? Math.min(2 * gate.slowMs, this.#limitAtMs - sinceMs - 2 * missingCallMs) : 0
    return this.#ms + Math.max(0, slowMs)
  }

  jump(): void {
    this.#ms = Math.floor(this.#ms / 2)
  }
}
