/**
 * The open waits for messages of a run. A promise doesn't learn that it has lost a race, so its
 * wait stays open, and would take the message of the next wait with its name.
 */
import { parsePath } from "../../../model/StepRecords.ts"

export interface OpenWait {
  readonly name: string
  readonly moment: number
  /** True if a call that began together with it has ended first. Only `work` needs this. */
  mayHaveLost: boolean
  /** True if another wait with its name has begun since then. */
  isReplaced: boolean
}

export class MessageWaits {
  readonly #open = new Set<OpenWait>()
  /** The number of outcomes that the work has got. Calls with the same number begin together. */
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

  /** Notes the outcome of a call that began at `moment`. A call inside of a step has none. */
  noteOutcome(call: string, moment: number | undefined): void {
    if (moment === undefined) return
    this.moment++
    const { name } = parsePath(call)
    // Waits with one name share its messages, and are no rivals.
    for (const wait of this.#open) wait.mayHaveLost ||= wait.moment === moment && wait.name !== name
  }
}
