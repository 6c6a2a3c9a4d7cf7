/** Composes the messages for a watch from the changes that the scans have found for it. */
import { Buffer } from "node:buffer"
import type { LogIndex } from "../../../domain/Entry.ts"
import { headerBytes, kinds } from "../full-path/WatchFrames.ts"
import type { ChangeLog } from "../store/ChangeLog.ts"
import { type Block, ChangeBlocks, writeHeader } from "./ChangeBlocks.ts"
import type { SliceBudget } from "./SliceBudget.ts"
import type { Watcher } from "./Watcher.ts"

/** Encodes an event that carries no changes. `text` is the content of its frame. */
export const event = (kind: "Started" | "Progress" | "Compacted", revision: LogIndex, text = ""): Uint8Array => {
  const content = Buffer.from(text, "utf8")
  const frame = Buffer.allocUnsafe(headerBytes + content.length)
  writeHeader(frame, 0, frame.length, kinds[kind], revision)
  frame.set(content, headerBytes)
  return frame
}

interface Size {
  readonly bytesMax: number
  /** True if other watches may need the same changes. */
  readonly isShared: boolean
}

export class WatchMessages {
  readonly #changes: ChangeLog
  readonly #blocks: ChangeBlocks
  readonly #room: SliceBudget

  constructor(changes: ChangeLog, room: SliceBudget) {
    this.#changes = changes
    this.#blocks = new ChangeBlocks(changes, room)
    this.#room = room
  }

  /**
   * Encodes the next changes that were found for a watcher as one message. Stops at about
   * `bytesMax` bytes, or when the work budget that all watches share (`SliceBudget`) is spent.
   * `searchedTo` is the position up to which the log has been searched for this watcher. The last
   * change found is held back until it is known whether more of its revision follow, because the
   * client may resume only after a whole revision.
   *
   * Returns `undefined` if no change can be sent yet, and "Compacted" if the changes no longer
   * exist.
   */
  take(watcher: Watcher, searchedTo: number, { bytesMax, isShared }: Size): Uint8Array | "Compacted" | undefined {
    const { found } = watcher
    const parts: Array<Uint8Array> = []
    let bytes = 0
    while (found.first !== undefined && bytes < bytesMax && (parts.length === 0 || !this.#room.isFull)) {
      if (this.#changes.at(found.first) === undefined) return "Compacted"
      if (watcher.isRepeated()) {
        found.shift()
        continue
      }
      const block = this.#next(watcher, found.first, searchedTo, { bytesMax: bytesMax - bytes, isShared })
      if (block === undefined) break
      found.shift(block.count)
      watcher.onDelivered(block)
      parts.push(block.bytes)
      bytes += block.bytes.length
      this.#room.copied(block.bytes.length)
    }
    // If there is only one part, return the cached block's bytes without copying them.
    return parts.length <= 1 ? parts[0] : Buffer.concat(parts, bytes)
  }

  /** Returns the changes from `first` on, or `undefined` if the watcher has to wait. */
  #next(watcher: Watcher, first: number, searchedTo: number, { bytesMax, isShared }: Size): Block | undefined {
    const { found } = watcher
    // The last of the watcher's consecutive changes is encoded alone, because its `isLast` flag
    // depends on which keys this watch covers.
    const last = found.firstEnd - 1
    if (first < last) return this.#blocks.several(first, last, watcher, bytesMax, isShared)
    const isLast = this.#isLast(watcher, first, searchedTo)
    return isLast || found.second !== undefined
      ? this.#blocks.single(first, watcher, isLast, isShared)
      : undefined
  }

  /**
   * Returns true if the change at `position` is the watcher's last one of its revision. Returns
   * false if another one follows, or may still be found at or after `searchedTo`.
   */
  #isLast({ found }: Watcher, position: number, searchedTo: number): boolean {
    const change = this.#changes.at(position)
    return change === undefined || !this.#blocks.continues(change.revision, found.second ?? searchedTo)
  }

  /** Returns true if `take` would return something. */
  canTake(watcher: Watcher, searchedTo: number): boolean {
    const { first, second } = watcher.found
    if (first === undefined) return false
    return second !== undefined || this.#isLast(watcher, first, searchedTo)
  }
}
