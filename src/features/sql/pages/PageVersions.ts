/**
 * Tracks which pages have changed since the last snapshot, so that the next snapshot reads only
 * those (`SharedPages.ts`).
 *
 * Consecutive pages form a slice. A slice's "name" is an object whose identity stays the same while
 * none of its pages changes. A "capture" takes the names of all slices when a snapshot begins. A
 * page is "replaced" if it existed at the last capture and has changed since.
 */
import { Uint32List } from "./Uint32List.ts"

/** The number of pages in a slice. A snapshot reads and stores them together. */
export const slicePages = 64

/**
 * The fewest replaced pages (128 MiB) that make a snapshot due. A smaller database takes snapshots
 * only when the log needs one.
 */
const replacedPagesMin = 32 << 10

const isSet = (bits: Uint32List, page: number): boolean => (bits.get((page - 1) >>> 5) & (1 << (page - 1))) !== 0

export interface SliceName {
  readonly name: object
  /**
   * The slice's name in the previous capture, and the positions of the pages that have changed
   * since. Absent if the number of its pages has changed.
   */
  readonly earlier?: { readonly name: object; readonly changed: ReadonlyArray<number> }
}

/** The names of the slices in one snapshot. */
export interface Captured {
  readonly committed: (slice: number) => SliceName | undefined
  readonly staged: (slice: number) => SliceName | undefined
  /** Call it once the snapshot's storage has received all pages of this database. */
  readonly onSaved: () => void
}

export class PageVersions {
  /** A bit for each page that has changed since the last capture. */
  #changed = new Uint32List()
  #names: ReadonlyArray<{ readonly pages: number }> = []
  /**
   * The names of the slices of an unfinished transaction. Such a transaction only appends pages, so
   * a full slice never changes, and keeps its name.
   */
  readonly #stagedNames = new WeakMap<object, Array<object>>()
  /** The number of pages at the last capture, and in the latest snapshot. */
  #capturedSize = 0
  #savedSize = 0
  /** The number of pages that existed at the last capture and have changed since. */
  #replaced = 0
  /** The sum of `#replaced` for earlier captures that have not become a snapshot. */
  #replacedEarlier = 0
  #wasDue = false
  /** The counts from before the last capture's `onSaved`, to restore them if its snapshot fails. */
  #beforeSaved: { readonly size: number; readonly replaced: number } | undefined

  /**
   * The number of replaced pages at which a snapshot is due. The old content of each takes disk
   * space until the next snapshot.
   */
  get #replacedMax(): number {
    return Math.max(Math.ceil(this.#savedSize / 8), replacedPagesMin)
  }

  /**
   * Returns true if enough pages have been replaced that a snapshot is due. After that, it returns
   * false until the next capture.
   */
  becomesDue(): boolean {
    if (this.#wasDue || this.#replaced < this.#replacedMax) return false
    return this.#wasDue = true
  }

  /**
   * Estimates how many of `size` pages the next snapshot will share with the latest one. It assumes
   * that the next snapshot is taken when it becomes due.
   */
  sharedPages(size: number): number {
    const replaced = Math.max(this.#replaced + this.#replacedEarlier, this.#replacedMax)
    return Math.max(0, Math.min(this.#savedSize, size) - replaced)
  }

  /**
   * Sets the size of the latest snapshot in pages, when the database opens or is restored. That
   * snapshot's slices have no names, because this object hasn't captured them.
   */
  beginWith(size: number): void {
    this.#capturedSize = this.#savedSize = size
  }

  onSnapshotBegun(): void {
    this.#beforeSaved = undefined
  }

  /**
   * Undoes `onSaved`, because a snapshot can still fail after the storage has got all pages of this
   * database.
   */
  onSnapshotFailed(): void {
    this.#savedSize = this.#beforeSaved?.size ?? this.#savedSize
    this.#replacedEarlier = this.#beforeSaved?.replaced ?? this.#replacedEarlier
  }

  onChanged(page: number): void {
    if (isSet(this.#changed, page)) return
    this.#changed.set((page - 1) >>> 5, this.#changed.get((page - 1) >>> 5) | (1 << (page - 1)))
    if (page <= this.#capturedSize) this.#replaced++
  }

  #nameOfStaged(transaction: object, slice: number): SliceName {
    const names = this.#stagedNames.get(transaction) ?? []
    this.#stagedNames.set(transaction, names)
    return { name: names[slice] ??= {} }
  }

  /**
   * Takes the names of all slices for a new snapshot, and starts tracking changes anew. `size` is
   * the number of pages, and `staged` is the unfinished transaction, if there is one.
   */
  capture(size: number, staged: { readonly pages: Uint32List } | undefined): Captured {
    const changed = this.#changed
    const earlier = this.#names
    const names = this.#names = Array.from({ length: Math.ceil(size / slicePages) }, (_, slice) => {
      const pages = Math.min(slicePages, size - slice * slicePages)
      const isSame = earlier[slice]?.pages === pages && changed.get(2 * slice) === 0 && changed.get(2 * slice + 1) === 0
      return (isSame ? earlier[slice] : undefined) ?? { pages }
    })
    const fullSlices = Math.floor((staged?.pages.length ?? 0) / slicePages)
    this.#changed = new Uint32List()
    this.#capturedSize = size
    this.#replacedEarlier += this.#replaced
    this.#replaced = 0
    this.#wasDue = false
    return {
      committed: (slice) => {
        const name = names[slice]
        const before = earlier[slice]
        if (before === undefined || before === name || before.pages !== name?.pages) return name && { name }
        const isChanged = (position: number): boolean => isSet(changed, slice * slicePages + position + 1)
        const positions = Array.from({ length: name.pages }, (_, i) => i).filter(isChanged)
        // A slice can have a new name without a changed page. That happens to the last slice if
        // pages were added and then cut off again.
        return positions.length === 0 ? { name } : { name, earlier: { name: before, changed: positions } }
      },
      staged: (slice) => staged !== undefined && slice < fullSlices ? this.#nameOfStaged(staged, slice) : undefined,
      onSaved: () => {
        this.#beforeSaved = { size: this.#savedSize, replaced: this.#replacedEarlier }
        this.#savedSize = size
        this.#replacedEarlier = 0
      }
    }
  }
}
