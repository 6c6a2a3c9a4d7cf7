/** Tells the node when shared pages need a new snapshot: after damage, or to close gaps. */
import * as Effect from "effect/Effect"
import type { PageStorage } from "../../../services/SharedPages.ts"
import type { PageStore } from "./PageStore.ts"
import { describeDamage, type Shared } from "./SharedSnapshot.ts"
import { pageBytes } from "./Slots.ts"

type Members = Omit<PageStorage, "receiveSnapshot">

const countSlots = ({ runs }: Shared, end: number): number => {
  const isUsed = new Uint8Array(end)
  for (const { run } of runs) for (const slot of run.slots) isUsed[slot] = 1
  return isUsed.reduce((sum, one) => sum + one, 0)
}

export class Upkeep {
  readonly #store: PageStore
  readonly #latest: () => Shared | undefined
  readonly #slotCounts = new WeakMap<Shared, number>()
  #shrinks = false

  constructor(store: PageStore, latest: () => Shared | undefined) {
    this.#store = store
    this.#latest = latest
  }

  /** Returns the number of slots of the latest snapshot. */
  #neededSlots(): number {
    const latest = this.#latest()
    if (latest === undefined) return 0
    const count = this.#slotCounts.get(latest) ?? countSlots(latest, this.#store.slots.end)
    this.#slotCounts.set(latest, count)
    return count
  }

  /** Returns the `Filling.limit` of a snapshot that begins now. */
  takeLimit(): number {
    const limit = this.#shrinks ? this.#neededSlots() : Infinity
    this.#shrinks = false
    return limit
  }

  #damage(): string | undefined {
    const { damaged } = this.#store.slots
    if (damaged.size === 0) return undefined
    for (const { run } of this.#latest()?.runs ?? []) {
      const slot = run.slots.find((one) => damaged.has(one))
      if (slot !== undefined) return describeDamage(this.#store, slot)
    }
    return undefined
  }

  /** The file can't shrink while a reader or a transfer needs further pages. */
  #spareBytes(): number {
    const { fileSlots, slots: { usedCount } } = this.#store
    return usedCount > 0 && usedCount === this.#neededSlots() ? Math.max(0, fileSlots - usedCount) * pageBytes : 0
  }

  /** Opening the file to write notes its length, and whether it was deleted or cut. */
  readonly #check: Effect.Effect<void> = Effect.suspend(() =>
    this.#latest() === undefined
      ? Effect.void
      : Effect.ignore(Effect.andThen(Effect.scoped(this.#store.openToWrite), this.#store.check(true)))
  )

  readonly members: Omit<Members, "claim"> = {
    isInUse: () => this.#latest() !== undefined,
    check: this.#check,
    damage: () => this.#damage(),
    spareBytes: () => this.#spareBytes(),
    shrinkNext: () => void (this.#shrinks = true)
  }
}

/** Returns `Storage.pages` for a storage that gets its members with its recovery. */
export const pagesOnceOpen = (members: () => Members | undefined, receiveSnapshot: object): PageStorage => ({
  receiveSnapshot,
  claim: (transfer, keys) => Effect.suspend(() => members()?.claim(transfer, keys) ?? Effect.undefined),
  isInUse: () => members()?.isInUse() ?? false,
  check: Effect.suspend(() => members()?.check ?? Effect.void),
  damage: () => members()?.damage(),
  spareBytes: () => members()?.spareBytes() ?? 0,
  shrinkNext: () => members()?.shrinkNext()
})
