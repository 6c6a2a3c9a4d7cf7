/**
 * Keeps the changes of keys that a compaction has just removed from the history. Open watches can
 * still read them, so that a compaction ends only the watches that lag far behind.
 *
 * These changes are not replicated. Clients can neither read at their revisions nor begin a watch
 * there, because other servers may not have them.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { KeyChange } from "./ChangeLog.ts"
import type { View } from "./History.ts"

/** The changes that one compaction has deleted. */
interface Part {
  /** The history before the compaction. */
  readonly view: View
  /** The position after the last deleted change. */
  readonly endPosition: number
  /** The revision of the previous compaction. This part has only the changes after it. */
  readonly lostRevision: LogIndex
  readonly bytes: number
}

/** The most parts that are kept. Each may keep a whole chunk of the history in memory. */
const partsMax = 64

export class CompactedChanges {
  #parts: Array<Part> = []
  #bytes = 0

  /** The oldest part, if there is any. */
  get first(): Part | undefined {
    return this.#parts[0]
  }

  add(part: Part): void {
    if (part.endPosition === part.view.firstPosition) return
    this.#parts.push(part)
    this.#bytes += part.bytes
    if (this.#parts.length > partsMax) this.#drop()
  }

  at(position: number): KeyChange | undefined {
    return this.#parts.find(({ endPosition }) => position < endPosition)?.view.at(position)
  }

  /** Releases the oldest parts until the others take at most `bytesMax`. */
  trim(bytesMax: number): void {
    while (this.#bytes > bytesMax && this.#parts.length > 0) this.#drop()
  }

  #drop(): void {
    this.#bytes -= this.#parts.shift()?.bytes ?? 0
  }
}
