/**
 * A run is a piece of a snapshot that is stored as pages, each in one slot of the file `pages`
 * (`PageStore`). If its length is not a multiple of the page size, it is padded with zeros at the
 * front. A piece from a database has a few leading bytes and then whole database pages, so the
 * padding aligns those pages with the stored ones.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"
import type { Replacement } from "../../../services/snapshot-content/SharedPages.ts"
import type { StorageError } from "../../../services/Storage.ts"
import { joining } from "../../wire/Crc32.ts"
import { pageIn, type PageStore, slicePages } from "./PageStore.ts"
import { keyOf, pageBytes, type Slots } from "./Slots.ts"

export const pagesFor = (bytes: number): number => Math.ceil(bytes / pageBytes)

/**
 * The maximum size of a run, which limits the memory needed to buffer one. A longer piece is not
 * stored as pages, and stays in the snapshot's own file.
 */
export const runBytesMax = 16 << 20

const joinPage = joining(pageBytes)

export class Run {
  readonly #table: Slots
  readonly bytes: number
  /** The slot of each page. The slots stay allocated until the run's last user has released it. */
  readonly slots: Array<number> = []
  #users = 1
  #crc: number | undefined
  /**
   * The run that replaces this one, after its pages were copied to lower slots to shrink the file.
   */
  moved: Run | undefined

  constructor(table: Slots, bytes: number) {
    this.#table = table
    this.bytes = bytes
  }

  /** The number of zeros that pad the run's first page at the front. */
  get padding(): number {
    return pagesFor(this.bytes) * pageBytes - this.bytes
  }

  /** The CRC of the bytes. */
  get crc(): number {
    return this.#crc ??= joining(this.bytes)(
      crc32(new Uint8Array(this.padding)),
      this.slots.reduce((crc, slot) => joinPage(crc, this.#table.crcOf(slot)), 0)
    )
  }

  get isStored(): boolean {
    return this.#users > 0
  }

  add(slot: number): void {
    this.#table.hold(slot)
    this.slots.push(slot)
  }

  hold(): void {
    this.#users++
  }

  release(): void {
    if (--this.#users === 0) { for (const slot of this.slots) this.#table.release(slot) }
  }
}

export interface Filling {
  readonly store: PageStore
  readonly fd: number
  /**
   * The run may reuse only slots with a lower number than this. A page that is stored only at or
   * above `limit` is written again to a lower slot, so that the file can be shortened.
   */
  readonly limit: number
  /**
   * For a run that is being copied, returns the slot in which page number `page` of the original is
   * stored. That slot's key (the page's hash) is then reused, which saves computing a SHA-256.
   */
  readonly earlierSlot?: ((page: number) => number | undefined) | undefined
}

const findSlot = ({ earlierSlot, limit, store: { slots } }: Filling, page: Uint8Array, position: number) => {
  const crc = crc32(page)
  const earlier = earlierSlot?.(position)
  const isUsable = earlier !== undefined && !slots.damaged.has(earlier)
  const key = isUsable && slots.crcOf(earlier) === crc ? Buffer.from(slots.keyOf(earlier)) : keyOf(page, crc)
  return { page, key, slot: slots.find(key, limit) }
}

const fillSlice = Effect.fnUntraced(function*(run: Run, pages: ReadonlyArray<Uint8Array>, filling: Filling) {
  const { fd, limit, store } = filling
  const found = pages.map((page, i) => findSlot(filling, page, run.slots.length + i))
  yield* store.verify(fd, found.flatMap(({ slot }) => slot ?? []))
  const fresh = new Map<number, { readonly page: Uint8Array; readonly key: Buffer }>()
  for (const { key, page } of found) {
    // Look the page up again. During `verify`, its slot may have turned out damaged, or been freed.
    const known = store.slots.find(key, limit)
    if (known !== undefined && store.slots.stateOf(known) === "Verified") run.add(known)
    else {
      const slot = store.slots.allocate()
      run.slots.push(slot)
      fresh.set(slot, { page, key })
    }
  }
  yield* fresh.size === 0 ? Effect.yieldNow : store.write(fd, fresh)
})

/**
 * Fills an empty run with `bytes`. Reuses the pages that the store already has, and writes the
 * others.
 */
export const fill = Effect.fnUntraced(function*(run: Run, bytes: Uint8Array, filling: Filling) {
  const leading = pageBytes - run.padding
  const whole = bytes.subarray(leading)
  const pages = Array.from(
    { length: pagesFor(run.bytes) },
    (_, i) => i > 0 ? pageIn(whole, i - 1) : Buffer.concat([new Uint8Array(run.padding), bytes.subarray(0, leading)])
  )
  // A database's piece usually has `slicePages` pages, and a few leading bytes that take one more
  // page. The batch has room for that page too, so that such a piece needs only one batch.
  for (let first = 0; first < pages.length; first += slicePages + 1) {
    yield* fillSlice(run, pages.slice(first, first + slicePages + 1), filling)
  }
})

/**
 * Fills an empty run with the pages of `earlier`, except at `positions`, where it gets the new
 * `pages`.
 */
export const fillFrom = (
  run: Run,
  earlier: Run,
  { pages, positions }: Replacement,
  filling: Filling
): Effect.Effect<void, StorageError> => {
  const changed = new Run(filling.store.slots, pages.length)
  const firstWhole = run.padding === 0 ? 0 : 1
  const merge = (): void => {
    const replaced = new Map(positions.map((position, i) => [firstWhole + position, changed.slots[i]]))
    earlier.slots.forEach((slot, i) => run.add(replaced.get(i) ?? slot))
  }
  return Effect.ensuring(Effect.map(fill(changed, pages, filling), merge), Effect.sync(() => changed.release()))
}
