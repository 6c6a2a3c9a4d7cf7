/**
 * Encodes the store's changes for watches, in *blocks* of consecutive changes. Blocks are cached,
 * so that watches that receive the same changes share one encoding. A *position* is the number of a
 * change in the change log.
 */
import { Buffer } from "node:buffer"
import type { LogIndex } from "../../../domain/Entry.ts"
import * as Keepable from "../../../support/Keepable.ts"
import { hasPreviousFlag, headerBytes, isLastFlag, itemHeaderBytes, kinds } from "../full-path/WatchFrames.ts"
import type { ChangeLog, KeyChange } from "../store/ChangeLog.ts"
import * as StoredValue from "../store/StoredValue.ts"
import type { SliceBudget } from "./SliceBudget.ts"
import type { Delivered, Form } from "./Watcher.ts"

/** Writes the header of a frame at the offset `at`. `length` is the size of the whole frame. */
export const writeHeader = (bytes: Buffer, at: number, length: number, kind: number, revision: LogIndex): void => {
  bytes.writeUInt32BE(length - 4, at)
  bytes[at + 4] = kind
  bytes.writeDoubleBE(revision, at + 5)
}

const hasValues = ({ valuesOf }: Form, { key }: KeyChange): boolean =>
  valuesOf === undefined || valuesOf.some((prefix) => key.startsWith(prefix))

const itemBytes = (stored: StoredValue.StoredValue | undefined, hasValue: boolean): number =>
  stored === undefined ? 0 : itemHeaderBytes + (hasValue ? StoredValue.valueBytes(stored) : 0)

const writeItem = (bytes: Buffer, at: number, stored: StoredValue.StoredValue, hasValue: boolean): number => {
  const length = hasValue ? StoredValue.valueBytes(stored) : 0
  bytes.writeDoubleBE(StoredValue.createRevision(stored), at)
  bytes.writeDoubleBE(StoredValue.revision(stored), at + 8)
  bytes.writeDoubleBE(StoredValue.version(stored), at + 16)
  bytes.writeDoubleBE(StoredValue.lease(stored), at + 24)
  bytes.writeUInt32BE(length, at + 32)
  if (hasValue) bytes.set(StoredValue.value(stored), at + itemHeaderBytes)
  return at + itemHeaderBytes + length
}

const frameBytes = ({ current, key, previous }: KeyChange, form: Form, hasValue: boolean): number =>
  headerBytes + 2 + key.length + itemBytes(current, hasValue) + (form.hasPrevious ? itemBytes(previous, hasValue) : 0)

/** Writes a change, and returns the offset after it. */
const writeChange = (bytes: Buffer, at: number, change: KeyChange, form: Form, isLast: boolean): number => {
  const { current, key, revision } = change
  const hasValue = hasValues(form, change)
  const previous = form.hasPrevious ? change.previous : undefined
  const flags = (isLast ? isLastFlag : 0) + (previous === undefined ? 0 : hasPreviousFlag)
  const kind = (current === undefined ? kinds.Delete : kinds.Put) + flags
  writeHeader(bytes, at, frameBytes(change, form, hasValue), kind, revision)
  const keyAt = at + headerBytes + 2
  bytes.writeUInt16BE(key.length, keyAt - 2)
  bytes.write(key, keyAt, "latin1")
  const end = keyAt + key.length
  const next = current === undefined ? end : writeItem(bytes, end, current, hasValue)
  return previous === undefined ? next : writeItem(bytes, next, previous, hasValue)
}

/** Neighbouring changes, encoded together. */
export interface Block extends Delivered {
  readonly bytes: Buffer
}

/**
 * A block ends before each position that is a multiple of this number. So watches that began at
 * different positions soon share their blocks.
 */
const blockChanges = 256

/** A block also ends when it has this size. */
const blockBytes = 64 << 10

/** The maximum total size of the cached blocks, which other watches can reuse, in bytes. */
const keptBytesMax = 4 << 20

/** The memory that a cached block takes in addition to its bytes, on and off the heap. */
const blockOverheadBytes = 1024

type BlockId = number | string

/**
 * Returns the id of a block in the cache. `changes` is an even number that identifies the block's
 * changes. Its lowest bit is therefore free to record `hasPrevious`.
 */
const idOf = (changes: number, { hasPrevious, valuesOf }: Form): BlockId => {
  const id = changes + (hasPrevious ? 1 : 0)
  return valuesOf === undefined ? id : JSON.stringify([id, valuesOf])
}

export class ChangeBlocks {
  readonly #changes: ChangeLog
  readonly #room: SliceBudget
  /**
   * The cache of encoded blocks, by position and by the values that they include (`Form`). An entry
   * never becomes stale, because a position is never reused for another change.
   */
  readonly #kept = new Map<BlockId, Block>()
  #keptBytes = 0

  constructor(changes: ChangeLog, room: SliceBudget) {
    this.#changes = changes
    this.#room = room
  }

  /** Returns true if the change at `position` belongs to `revision`. */
  continues(revision: LogIndex, position: number | undefined): boolean {
    return position !== undefined && this.#changes.at(position)?.revision === revision
  }

  /**
   * Returns a block with only the change at `position`. `isLast` is true if the watch gets no
   * further change of that revision.
   */
  single(position: number, form: Form, isLast: boolean, isShared: boolean): Block {
    const id = idOf(position * 8 + (isLast ? 6 : 4), form)
    return this.#kept.get(id) ?? this.#keep(id, this.#encode(position, position + 1, form, 0, isLast), isShared)
  }

  /**
   * Returns a block of changes that begins at `first`, and ends before `end` or earlier. The block
   * has at least one change. Unless it comes from the cache, it ends as soon as it has reached
   * `bytesMax` bytes. The change at `end` must be one that the watch wants too, because the
   * `isLast` flag of the change before it depends on its revision.
   */
  several(first: number, end: number, form: Form, bytesMax: number, isShared: boolean): Block {
    const id = idOf(first * 8, form)
    const known = this.#kept.get(id)
    if (known !== undefined && first + known.count <= end) return known
    const blockEnd = Math.min(end, first - first % blockChanges + blockChanges)
    return this.#keep(id, this.#encode(first, blockEnd, form, Math.min(bytesMax, blockBytes)), isShared)
  }

  #keep(id: BlockId, block: Block, isShared: boolean): Block {
    if (!isShared) return block
    if (this.#keptBytes > keptBytesMax) {
      this.#kept.clear()
      this.#keptBytes = 0
    }
    const kept = { ...block, bytes: Keepable.bytes(block.bytes) }
    this.#keptBytes += blockOverheadBytes + kept.bytes.length
    this.#kept.set(id, kept)
    return kept
  }

  /**
   * Encodes a block. `isLast` is the flag for a block of one change. Without it, a change is
   * flagged as last if the next change in the log has another revision.
   */
  #encode(first: number, end: number, form: Form, bytesMax: number, isLast?: boolean): Block {
    const changes: Array<KeyChange> = []
    let size = 0
    for (let position = first; position < end && (size < bytesMax || position === first); position++) {
      const change = this.#changes.at(position)
      if (change === undefined) break
      changes.push(change)
      size += frameBytes(change, form, hasValues(form, change))
    }
    const bytes = Buffer.allocUnsafe(size)
    let at = 0
    let ahead = 0
    let revision = 0
    for (const [i, change] of changes.entries()) {
      const isComplete = isLast ?? !this.continues(change.revision, first + i + 1)
      at = writeChange(bytes, at, change, form, isComplete)
      ahead = isComplete ? 0 : ahead + 1
      if (isComplete) revision = change.revision
    }
    this.#room.encoded(changes.length)
    return { bytes, count: changes.length, revision, ahead }
  }
}
