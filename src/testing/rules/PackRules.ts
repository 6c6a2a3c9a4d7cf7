/**
 * Checks the rules for packs (`Packs.ts`), and tells the other rules which command has which index.
 * The parts of a pack have the indices of the no-ops before its entry, and the last has the
 * entry's.
 */
import type { Entry, LogIndex } from "../../domain/Entry.ts"
import * as Packs from "../../services/machine/interface/Packs.ts"
import { demand } from "./Violation.ts"

/** A command of the log. Its bytes are empty if its pack skips it. */
export interface Logged {
  readonly index: LogIndex
  readonly bytes: Uint8Array
  readonly entry: Entry
}

export class PackRules {
  /** The number of committed packs. */
  count = 0
  /** The parts of the committed packs, by their indices. */
  readonly #parts = new Map<LogIndex, Logged>()

  /**
   * Checks a committed entry at a feature level that has packs. Returns its parts if it is a pack.
   * `entryAt` returns an earlier committed entry.
   */
  committed(entry: Entry, entryAt: (index: LogIndex) => Entry | undefined): ReadonlyArray<Logged> | undefined {
    const all = entry.payload._tag === "SessionCommand" ? Packs.split(entry.payload.bytes) : undefined
    if (all === undefined) return undefined
    this.count++
    return all.map((bytes, i) => {
      const index = entry.index - (all.length - 1 - i)
      const reserved = entryAt(index)
      demand(
        index === entry.index || (reserved?.payload._tag === "Noop" && reserved.term === entry.term),
        "each part of a pack has an index of its own",
        () => `entry ${entry.index} has ${all.length} parts, but its leader has not reserved index ${index}`
      )
      const part = { index, bytes, entry }
      this.#parts.set(index, part)
      return part
    })
  }

  partAt(index: LogIndex): Logged | undefined {
    return this.#parts.get(index)
  }

  /**
   * Returns the index up to which a state has all commands, if it has applied the entries up to
   * `index`. The parts of a pack take effect only with the pack's entry.
   */
  completeUpTo(index: LogIndex): LogIndex {
    let last = index
    while ((this.#parts.get(last)?.entry.index ?? 0) > index) last--
    return last
  }
}
