/**
 * Tracks the open `waitFor` calls in one run of a handler, to detect those that may have lost a
 * `Promise.race`. The loser of such a race is not cancelled, so its wait stays open, and would take
 * the message that is meant for the next wait with the same name.
 */
import { parsePath } from "../../../model/StepRecords.ts"

export interface OpenWait {
  readonly name: string
  readonly moment: number
  /**
   * True if another call that began together with this wait has ended first, so the wait may have
   * lost a race. Only `queue.work` needs this, and not `queue.workflow`.
   */
  mayHaveLost: boolean
  /** True if a later wait for the same message name has begun after `mayHaveLost` was set. */
  isReplaced: boolean
}

export class MessageWaits {
  readonly #open = new Set<OpenWait>()
  /**
   * Counts the outcomes that the handler has received. Calls that begin at the same count are
   * treated as beginning together, so they may be racing.
   */
  moment = 0

  /** Opens a wait. Also returns the open waits with its name that began at an earlier moment. */
  begin(name: string): { readonly wait: OpenWait; readonly earlier: ReadonlyArray<OpenWait> } {
    const earlier = [...this.#open].filter((other) => other.name === name && other.moment < this.moment)
    for (const other of earlier) other.isReplaced = other.mayHaveLost
    const wait: OpenWait = { name, moment: this.moment, mayHaveLost: false, isReplaced: false }
    this.#open.add(wait)
    return { wait, earlier }
  }

  end(wait: OpenWait): void {
    this.#open.delete(wait)
  }

  /**
   * Notes that a call (a step, sleep or wait) has got its outcome. `moment` is the value of
   * `this.moment` when the call began, or `undefined` if the call was made inside of a step.
   */
  noteOutcome(call: string, moment: number | undefined): void {
    if (moment === undefined) return
    this.moment++
    const { name } = parsePath(call)
    // Other waits that began together with this call may have lost to it. Waits with the same name
    // don't count, because each of them gets its own message.
    for (const wait of this.#open) wait.mayHaveLost ||= wait.moment === moment && wait.name !== name
  }
}
