/**
 * Before a leader sends a snapshot (a *transfer*), it asks which database pages the follower
 * already has. On the follower, this module *keeps* those pages: it prevents them from being freed,
 * so that the leader need not send them. It also keeps the pages received in interrupted transfers.
 *
 * Each page is stored in a slot of the file `pages`. A second file, `KeptFile`, lists the received
 * pages that are synced. Only the listed pages are still kept after a restart.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { Buffer } from "node:buffer"
import * as Path from "node:path"
import { eachInSlices } from "../../../services/scheduling/Slices.ts"
import { keyBytes } from "../../../services/snapshot-content/SharedPages.ts"
import type { StorageError } from "../../../services/Storage.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import { unsyncedBytesMax } from "../Limits.ts"
import { KeptFile } from "./KeptFile.ts"
import { type PageStore, slicePages } from "./PageStore.ts"
import { pageBytes } from "./Slots.ts"

/** A pass over all slots yields to other fibers after this many slots. */
const sliceSlots = 16 << 10

/**
 * `dropIfIdle` frees no pages for this long after a leader has asked about pages, a transfer was
 * interrupted, or a restart has found kept pages. The transfer may still continue in that time.
 */
const pauseMsMax = 10_000

const nowMs = Effect.clockWith((clock) => Effect.succeed(monotonicMs(clock)))

export class Claims {
  readonly #store: PageStore
  #transfer = { name: "", number: 1 }
  readonly #file: KeptFile
  /** Held while `KeptFile` changes, so that the file never lists a free slot. */
  readonly #listing = Semaphore.makeUnsafe(1)
  /**
   * The slots of the kept pages that a leader has sent. The first `#syncedCount` are already
   * synced.
   */
  #received: Array<number> = []
  #syncedCount = 0
  /**
   * Says whether any page is kept: "None" if not, "Fresh" if a page was added since the last
   * `dropIfIdle`, and otherwise "Old". `dropIfIdle` frees the pages only when they are "Old".
   */
  #pins: "None" | "Fresh" | "Old" = "None"
  /** The number of open scopes of `protect`, and the time at which the last one closed. */
  #userCount = 0
  #usedAtMs = -Infinity

  constructor(store: PageStore) {
    this.#store = store
    this.#file = new KeptFile(Path.dirname(store.path))
  }

  /**
   * After a restart, keeps the pages that `KeptFile` lists, so that an interrupted transfer need
   * not send them again. Run it before any page is written, or their slots could be reused.
   */
  readonly recover: Effect.Effect<void, StorageError> = Effect.scoped(Effect.gen({ self: this }, function*() {
    const store = this.#store
    const entries = yield* this.#file.read
    if (entries === undefined) return
    yield* this.protect
    // Open the file for its side effect: that sets `store.fileSlots`, which the loop needs.
    yield* Effect.ignore(store.openToWrite)
    for (const { key, slot } of entries) {
      if (slot >= store.fileSlots || !store.slots.isFree(slot)) continue
      this.#keep(slot)
      store.slots.fill(slot, key, "Listed")
      this.#syncedCount = this.#received.push(slot)
    }
    yield* this.#file.remove
    yield* this.#list(this.#received)
  }))

  /**
   * Adds synced slots to `KeptFile`. Leaves out the pages of failed syncs, which count as damaged.
   */
  #list(synced: ReadonlyArray<number>): Effect.Effect<void> {
    const { slots } = this.#store
    return this.#file.add(synced.filter((slot) => !slots.damaged.has(slot)), slots)
  }

  /** Keeps pages that a leader has sent. Every few MiB, syncs them and lists them in `KeptFile`. */
  keepReceived(slots: ReadonlyArray<number>, fd: number): Effect.Effect<void, StorageError> {
    const keeping = Effect.sync(() => {
      for (const slot of slots) this.#keep(slot)
      return this.#received.push(...slots) - this.#syncedCount
    })
    return Effect.flatMap(
      this.#listing.withPermit(keeping),
      (count) => count * pageBytes < unsyncedBytesMax ? Effect.void : this.record(fd)
    )
  }

  /**
   * Syncs the received pages, and then lists them in `KeptFile`, so that they survive a restart.
   */
  record(fd: number): Effect.Effect<void, StorageError> {
    return this.#listing.withPermit(Effect.uninterruptible(Effect.gen({ self: this }, function*() {
      const fresh = this.#received.slice(this.#syncedCount)
      if (fresh.length === 0) return
      yield* this.#store.sync(fd)
      this.#syncedCount += fresh.length
      yield* this.#list(fresh)
    })))
  }

  /**
   * Tells a leader which of these pages are here, and keeps them for its transfer (see
   * `PageStorage.claim`). If the file `pages` can't be opened, the answer is that none are here.
   */
  claim(transfer: string, keys: Uint8Array): Effect.Effect<Uint8Array> {
    const store = this.#store
    const has = new Uint8Array(Math.floor(keys.length / keyBytes))
    const claiming = Effect.gen({ self: this }, function*() {
      yield* this.protect
      const fd = yield* store.openToWrite
      if (transfer !== this.#transfer.name) this.#transfer = { name: transfer, number: this.#transfer.number + 1 }
      const slotOf = (i: number): number | undefined =>
        store.slots.find(Buffer.from(keys.buffer, keys.byteOffset + i * keyBytes, keyBytes))
      for (let first = 0; first < has.length; first += slicePages) {
        const slice = Array.from({ length: Math.min(slicePages, has.length - first) }, (_, i) => first + i)
        yield* store.verify(fd, slice.flatMap((i) => slotOf(i) ?? []))
        for (const i of slice) {
          const slot = slotOf(i)
          if (slot === undefined || store.slots.stateOf(slot) !== "Verified") continue
          this.#keep(slot)
          has[i] = 1
        }
      }
      return has
    })
    return Effect.orElseSucceed(Effect.scoped(claiming), () => has)
  }

  /** Keeps the page in `slot` until a later transfer turns out not to need it. */
  #keep(slot: number): void {
    this.#pins = "Fresh"
    this.#store.slots.pin(slot, this.#transfer.number)
  }

  /**
   * Frees the pages that were last kept for a transfer with a lower number than `transfer`. Frees
   * none if `KeptFile` can't be deleted, because that file must never list a free slot.
   */
  #dropBefore(transfer: number): Effect.Effect<void> {
    const { slots } = this.#store
    const dropping = Effect.gen({ self: this }, function*() {
      if (this.#pins === "None") return
      yield* this.#file.remove
      if (transfer === Infinity) this.#pins = "None"
      yield* eachInSlices(slots.end, sliceSlots, (slot) => slots.unpinBefore(slot, transfer))
      const isKept = (slot: number): boolean => slots.isPinned(slot)
      const synced = this.#received.slice(0, this.#syncedCount).filter(isKept)
      this.#received = synced.concat(this.#received.slice(this.#syncedCount).filter(isKept))
      this.#syncedCount = synced.length
      yield* this.#list(synced)
    })
    return this.#listing.withPermit(Effect.uninterruptible(Effect.ignore(dropping)))
  }

  /**
   * Frees the kept pages that the leader has not asked about for the latest transfer. Run it when
   * that transfer begins to send its data.
   */
  readonly dropEarlier: Effect.Effect<void> = Effect.suspend(() => this.#dropBefore(this.#transfer.number))

  /** Frees all kept pages. Run it once a snapshot is installed, or when the disk is full. */
  readonly dropAll: Effect.Effect<void> = Effect.suspend(() => this.#dropBefore(Infinity))

  /** Protects the kept pages from `dropIfIdle` until the scope closes, plus `pauseMsMax`. */
  readonly protect: Effect.Effect<void, never, Scope.Scope> = Effect.acquireRelease(
    Effect.sync(() => void this.#userCount++),
    () =>
      Effect.map(nowMs, (atMs) => {
        this.#userCount--
        this.#usedAtMs = atMs
      })
  )

  #isRunning(atMs: number): boolean {
    return this.#userCount > 0 || atMs < this.#usedAtMs + pauseMsMax
  }

  /**
   * Frees all kept pages, unless a transfer is running, or a page was kept since the previous
   * `dropIfIdle`.
   */
  readonly dropIfIdle: Effect.Effect<void> = Effect.flatMap(nowMs, (atMs) => {
    if (this.#pins !== "Fresh") return this.#isRunning(atMs) ? Effect.void : this.dropAll
    this.#pins = "Old"
    return Effect.void
  })
}
