/**
 * Keeps the room that quotas have reserved for commands whose callers no longer wait. Such a
 * command is in the log, so it will still use that room once a slow disk or state machine has
 * caught up.
 */
import type { EntryId } from "../../../domain/Entry.ts"

export class LateReservations {
  /** The entries whose room is still reserved, in the order of the log. */
  readonly #held: Array<EntryId & { readonly release: () => void }> = []
  #appliedTerm = 0

  /**
   * Releases at once the room of a command that can no longer be applied. Its reservation could
   * otherwise refuse the very commands whose entries would release it.
   */
  add({ index, term }: EntryId, release: () => void): void {
    if (term < this.#appliedTerm) release()
    else this.#held.push({ index, term, release })
  }

  /**
   * Releases the room of the commands up to `entry`. It also releases that of commands from earlier
   * terms, which can no longer be applied after `entry`.
   */
  applied(entry: EntryId): void {
    this.#appliedTerm = entry.term
    for (let first = this.#held[0]; first !== undefined; first = this.#held[0]) {
      if (first.index > entry.index && first.term >= entry.term) return
      this.#held.shift()
      first.release()
    }
  }
}
