/**
 * Keeps pages for a snapshot that a leader is about to send: those that the leader has asked for,
 * and those of interrupted transfers. After a restart it finds the latter in the free slots.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { Buffer } from "node:buffer"
import { eachInSlices } from "../../../services/scheduling/Slices.ts"
import { keyBytes } from "../../../services/snapshot-content/SharedPages.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import { type PageStore, slicePages } from "./PageStore.ts"
import { keyOf, pageBytes } from "./Slots.ts"

/** One request reads so many slots, so that the leader gets an answer before it asks again. */
const searchedMax = 2048

/** So many slots are looked at between two yields. */
const sliceSlots = 16 << 10

/** A transfer still counts as running for so long after a question or an interruption. */
const pauseMsMax = 10_000

const nowMs = Effect.clockWith((clock) => Effect.succeed(monotonicMs(clock)))

export class Claims {
  readonly #store: PageStore
  #transfer = { name: "", number: 1 }
  /** The free slots from here on are still unknown. */
  #searched = 0
  /** `Fresh` if a page was kept since the last `dropIfIdle`. */
  #pins: "None" | "Fresh" | "Old" = "None"
  /** The number of open scopes of `protect`, and the time at which the last one closed. */
  #userCount = 0
  #usedAtMs = -Infinity

  constructor(store: PageStore) {
    this.#store = store
  }

  /** Keeps the pages in these free slots. */
  #adopt(fd: number, free: ReadonlyArray<number>): Effect.Effect<void> {
    const { slots } = this.#store
    for (const slot of free) slots.hold(slot)
    const adopting = Effect.map(this.#store.readUnverified(fd, free), (pages) => {
      for (const [slot, page] of pages) {
        if (page.length < pageBytes) continue
        slots.fill(slot, keyOf(page), "Verified")
        this.keep(slot)
      }
    })
    return Effect.ensuring(adopting, Effect.sync(() => free.forEach((slot) => slots.release(slot))))
  }

  /** Returns true once all free slots are known. Later calls then search nothing. */
  readonly #search = Effect.fnUntraced(function*(this: Claims, fd: number) {
    const store = this.#store
    for (let count = 0; count < searchedMax && this.#searched < store.fileSlots;) {
      const end = Math.min(store.fileSlots, this.#searched + sliceSlots)
      const free: Array<number> = []
      for (; this.#searched < end && free.length < slicePages; this.#searched++) {
        if (store.slots.isFree(this.#searched)) free.push(this.#searched)
      }
      count += free.length
      yield* Effect.andThen(this.#adopt(fd, free), Effect.yieldNow)
    }
    if (this.#searched >= store.fileSlots) this.#searched = Infinity
    return this.#searched === Infinity
  })

  /** See `PageStorage.claim`. Without its file, a server has no pages. */
  claim(transfer: string, keys: Uint8Array): Effect.Effect<Uint8Array | undefined> {
    const store = this.#store
    const has = new Uint8Array(Math.floor(keys.length / keyBytes))
    const claiming = Effect.gen({ self: this }, function*() {
      yield* this.protect
      const fd = yield* store.openToWrite
      if (!(yield* this.#search(fd))) return undefined
      if (transfer !== this.#transfer.name) this.#transfer = { name: transfer, number: this.#transfer.number + 1 }
      const slotOf = (i: number): number | undefined =>
        store.slots.find(Buffer.from(keys.buffer, keys.byteOffset + i * keyBytes, keyBytes))
      for (let first = 0; first < has.length; first += slicePages) {
        const slice = Array.from({ length: Math.min(slicePages, has.length - first) }, (_, i) => first + i)
        yield* store.verify(fd, slice.flatMap((i) => slotOf(i) ?? []))
        for (const i of slice) {
          const slot = slotOf(i)
          if (slot === undefined || store.slots.stateOf(slot) !== "Verified") continue
          this.keep(slot)
          has[i] = 1
        }
      }
      return has
    })
    return Effect.orElseSucceed(Effect.scoped(claiming), () => has)
  }

  /** Keeps a page until a later transfer doesn't need it. */
  keep(slot: number): void {
    this.#pins = "Fresh"
    this.#store.slots.pin(slot, this.#transfer.number)
  }

  #dropBefore(transfer: number): Effect.Effect<void> {
    const { slots } = this.#store
    if (this.#pins === "None") return Effect.void
    if (transfer === Infinity) this.#pins = "None"
    return Effect.uninterruptible(eachInSlices(slots.end, sliceSlots, (slot) => slots.unpinBefore(slot, transfer)))
  }

  /** Frees the pages that the latest transfer has not asked for. Run it when that one begins. */
  readonly dropEarlier: Effect.Effect<void> = Effect.suspend(() => this.#dropBefore(this.#transfer.number))

  /** Frees all kept pages, because their snapshot is installed, or the disk is full. */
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

  /** Notes that the last restart may have interrupted a transfer. Only the first call counts. */
  readonly expectLeader: Effect.Effect<void> = Effect.map(nowMs, (atMs) => {
    if (this.#usedAtMs === -Infinity) this.#usedAtMs = atMs
  })

  /** Returns true while a running transfer may still find its pages in the free slots. */
  readonly needsFreeSlots: Effect.Effect<boolean> = Effect.map(
    nowMs,
    (atMs) => this.#searched !== Infinity && this.#isRunning(atMs)
  )

  /** Frees all kept pages, unless a transfer runs, or has kept one since this last ran. */
  readonly dropIfIdle: Effect.Effect<void> = Effect.flatMap(nowMs, (atMs) => {
    if (this.#pins !== "Fresh") return this.#isRunning(atMs) ? Effect.void : this.dropAll
    this.#pins = "Old"
    return Effect.void
  })
}
