/**
 * Stores the changes of keys since the last compaction, in order. A change refers to the store's
 * own value objects instead of copying them, so it costs little more memory than keeping the
 * replaced value. Each change has a *position*, which is its sequence number in this process.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Pace, Steps } from "../../../services/scheduling/SlicedWork.ts"
import type { ByteKey, KeyChange } from "./ChangeLog.ts"
import type { KeyTable } from "./memory/KeyTable.ts"
import { unknown } from "./memory/ValueMemory.ts"
import type { StoredValue } from "./StoredValue.ts"

const chunkChanges = 1024

/**
 * A block of consecutive changes. It has one array for each field instead of one object for each
 * change, so that the garbage collector has to scan three arrays and not a thousand objects.
 */
class Chunk {
  readonly revisions: Float64Array
  readonly keys: Array<ByteKey>
  readonly previous: Array<StoredValue | undefined>
  readonly current: Array<StoredValue | undefined>
  bytes = 0

  constructor(copied?: Chunk) {
    this.revisions = copied?.revisions.slice() ?? new Float64Array(chunkChanges)
    this.keys = copied?.keys.slice() ?? []
    this.previous = copied?.previous.slice() ?? []
    this.current = copied?.current.slice() ?? []
    this.bytes = copied?.bytes ?? 0
  }
}

/** The memory that a key takes besides its characters, and a value besides its bytes. */
const stringBytes = 20
const valueObjectBytes = 48

/**
 * Returns the memory of one change: its entries in the four arrays of a `Chunk`, its key and the
 * previous value. The value after the change is counted with the store's keys.
 */
const changeBytes = (key: ByteKey, previous: StoredValue | undefined): number =>
  32 + stringBytes + key.length + (previous === undefined ? 0 : valueObjectBytes + previous.length)

/** A fixed range of changes, which stays readable after later appends and compactions. */
export interface View {
  readonly firstPosition: number
  readonly endPosition: number
  readonly at: (position: number) => KeyChange | undefined
}

/** Returns the first position after `revision`, or `end`. */
export const firstAfter = (
  first: number,
  end: number,
  revisionAt: (position: number) => LogIndex,
  revision: LogIndex
): number => {
  let low = first
  let high = end
  while (low < high) {
    const middle = Math.floor((low + high) / 2)
    if (revisionAt(middle) <= revision) low = middle + 1
    else high = middle
  }
  return low
}

const changeAt = (chunks: ReadonlyArray<Chunk>, base: number, position: number): KeyChange | undefined => {
  const chunk = chunks[Math.floor((position - base) / chunkChanges)]
  const i = (position - base) % chunkChanges
  const key = chunk?.keys[i]
  if (chunk === undefined || key === undefined) return undefined
  return { revision: chunk.revisions[i] ?? 0, key, previous: chunk.previous[i], current: chunk.current[i] }
}

export class History implements View {
  #chunks: Array<Chunk> = []
  /** The position that corresponds to index 0 of the first chunk. */
  #base: number
  #first: number
  #end: number
  #bytes = 0

  /** `position` is the position that the first change will get. */
  constructor(position = 0) {
    this.#base = position
    this.#first = position
    this.#end = position
  }

  get firstPosition(): number {
    return this.#first
  }

  get endPosition(): number {
    return this.#end
  }

  get bytes(): number {
    return this.#bytes
  }

  append(
    revision: LogIndex,
    key: ByteKey,
    previous: StoredValue | undefined,
    current: StoredValue | undefined
  ): void {
    const i = (this.#end - this.#base) % chunkChanges
    if (i === 0) this.#chunks.push(new Chunk())
    const chunk = this.#chunks[this.#chunks.length - 1]
    if (chunk === undefined) return
    chunk.revisions[i] = revision
    chunk.keys[i] = key
    chunk.previous[i] = previous
    chunk.current[i] = current
    const bytes = changeBytes(key, previous)
    chunk.bytes += bytes
    this.#bytes += bytes
    this.#end++
  }

  /** Removes and returns the last change. */
  pop(): KeyChange | undefined {
    const change = this.#end === this.#first ? undefined : this.at(this.#end - 1)
    const chunk = this.#chunks[this.#chunks.length - 1]
    if (change === undefined || chunk === undefined) return undefined
    this.#end--
    const bytes = changeBytes(change.key, change.previous)
    chunk.bytes -= bytes
    this.#bytes -= bytes
    chunk.keys.pop()
    chunk.previous.pop()
    chunk.current.pop()
    if (chunk.keys.length === 0) this.#chunks.pop()
    return change
  }

  readonly at = (position: number): KeyChange | undefined =>
    position < this.#first || position >= this.#end ? undefined : changeAt(this.#chunks, this.#base, position)

  #revisionAt(position: number): LogIndex {
    const offset = position - this.#base
    return this.#chunks[Math.floor(offset / chunkChanges)]?.revisions[offset % chunkChanges] ?? 0
  }

  /** Returns the position of the first change after `revision`. */
  positionAfter(revision: LogIndex): number {
    return firstAfter(this.#first, this.#end, (position) => this.#revisionAt(position), revision)
  }

  /** Returns the revision to compact to, so that the changes after it take at most `bytesMax`. */
  revisionToKeep(bytesMax: number): LogIndex {
    let excess = this.#bytes - bytesMax
    let position = this.#base
    for (const chunk of this.#chunks) {
      if (excess <= chunk.bytes) break
      excess -= chunk.bytes
      position += chunkChanges
    }
    for (position = Math.max(position, this.#first); excess > 0 && position < this.#end; position++) {
      const change = this.at(position)
      excess -= change === undefined ? 0 : changeBytes(change.key, change.previous)
    }
    return position === this.#first ? 0 : this.#revisionAt(position - 1)
  }

  /** Deletes the changes up to and including `revision`. */
  compact(revision: LogIndex): void {
    const first = this.positionAfter(revision)
    const whole = Math.floor((first - this.#base) / chunkChanges)
    for (const chunk of this.#chunks.splice(0, whole)) this.#bytes -= chunk.bytes
    this.#base += whole * chunkChanges
    const from = Math.max(this.#first, this.#base) - this.#base
    this.#first = first
    this.#clear(from, first - this.#base)
  }

  /** Releases the keys and values of deleted changes, which may be large, in the first chunk. */
  #clear(from: number, to: number): void {
    const chunk = this.#chunks[0]
    if (chunk === undefined || from >= to) return
    // Clear a copy of the chunk, because a view may still read the original.
    const kept = new Chunk(chunk)
    for (let i = from; i < to; i++) {
      kept.bytes -= changeBytes(kept.keys[i] ?? "", kept.previous[i])
      kept.keys[i] = ""
      kept.previous[i] = undefined
      kept.current[i] = undefined
    }
    this.#bytes -= chunk.bytes - kept.bytes
    this.#chunks[0] = kept
  }

  /**
   * Appends a change that was read from a snapshot. Snapshots don't store the value after a change,
   * so `link` fills it in once all changes are restored.
   */
  restore(revision: LogIndex, isDeleted: boolean, key: ByteKey, previous: StoredValue | undefined): void {
    this.append(revision, key, previous, isDeleted ? undefined : unknown)
  }

  /**
   * Fills in the value after each restored change. It is the previous value of the key's next
   * change, or the present value in `keys` if there is no next change.
   */
  *link(keys: KeyTable, pace: Pace): Steps<void> {
    // The loop below walks the changes backwards. `values` holds the value that each key had just
    // after the change at which the loop stands. It is indexed by the key's slot (its number in
    // `KeyTable`), so each change needs only one lookup.
    const values: Array<StoredValue | undefined> = []
    for (const block of keys.valuesBySlot) {
      for (const value of block) values.push(value)
      if (pace.isDue(block.length / 10)) yield
    }
    /** Extra slots in `values`, for keys that are in the history but no longer in `keys`. */
    const deleted = new Map<ByteKey, number>()
    const slotOf = (key: ByteKey): number => {
      const known = keys.slotOf(key) ?? deleted.get(key)
      if (known !== undefined) return known
      const slot = values.push(undefined) - 1
      deleted.set(key, slot)
      return slot
    }
    for (let position = this.#end - 1; position >= this.#first; position--) {
      const offset = position - this.#base
      const chunk = this.#chunks[Math.floor(offset / chunkChanges)]
      const i = offset % chunkChanges
      const key = chunk?.keys[i]
      if (chunk === undefined || key === undefined) continue
      const slot = slotOf(key)
      if (chunk.current[i] !== undefined) chunk.current[i] = values[slot]
      values[slot] = chunk.previous[i]
      if (pace.isDue()) yield
    }
  }

  view(): View {
    const chunks = this.#chunks.slice()
    const base = this.#base
    const firstPosition = this.#first
    const endPosition = this.#end
    return {
      firstPosition,
      endPosition,
      at: (position) =>
        position < firstPosition || position >= endPosition ? undefined : changeAt(chunks, base, position)
    }
  }
}
