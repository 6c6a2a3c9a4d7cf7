/**
 * Keeps pages for a snapshot that a leader is about to send: those that the leader has asked for,
 * and those of interrupted transfers. After a restart it finds the latter in the free slots.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { keyBytes } from "../../../services/SharedPages.ts"
import { type PageStore, slicePages } from "./PageStore.ts"
import { keyOf, pageBytes } from "./Slots.ts"

/** One request searches so many slots, so that the leader gets an answer before it asks again. */
const searchedMax = 2048

export class Claims {
  readonly #store: PageStore
  #transfer = { name: "", number: 1 }
  /** The pinned slots whose content is still unknown, from the highest down. */
  #unsearched: Array<number> | undefined

  constructor(store: PageStore) {
    this.#store = store
  }

  /** Returns true once all free slots of the start are known. */
  readonly #search = Effect.fnUntraced(function*(this: Claims, fd: number) {
    const { fileSlots, slots } = this.#store
    if (this.#unsearched === undefined) {
      this.#unsearched = []
      for (let slot = fileSlots - 1; slot >= 0; slot--) if (slots.isFree(slot)) this.#unsearched.push(slot)
      for (const slot of this.#unsearched) this.keep(slot)
    }
    const unsearched = this.#unsearched
    for (let count = 0; count < searchedMax && unsearched.length > 0; count += slicePages) {
      const pages = yield* this.#store.readUnverified(fd, unsearched.splice(-slicePages))
      if (unsearched !== this.#unsearched) break
      for (const [slot, page] of pages) if (page.length === pageBytes) slots.fill(slot, keyOf(page), "Verified")
    }
    return this.#unsearched.length === 0
  })

  /** See `PageStorage.claim`. Without its file, a server has no pages. */
  claim(transfer: string, keys: Uint8Array): Effect.Effect<Uint8Array | undefined> {
    const store = this.#store
    const has = new Uint8Array(Math.floor(keys.length / keyBytes))
    const claiming = Effect.gen({ self: this }, function*() {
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
    this.#store.slots.pin(slot, this.#transfer.number)
  }

  /** Frees the pages that the latest transfer has not asked for. Call it when that one begins. */
  dropEarlier(): void {
    if (this.#unsearched?.length === 0) this.#store.slots.unpinBefore(this.#transfer.number)
  }

  /** Frees all kept pages, because this server has a new snapshot. */
  dropAll(): void {
    this.#unsearched = []
    this.#store.slots.unpinBefore(Infinity)
  }
}
