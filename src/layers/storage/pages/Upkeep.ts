/**
 * Finds damaged pages, and gaps of free slots, in the file `pages`, where snapshots store the pages
 * of databases, one in each slot. A new snapshot reuses stored pages without writing them again. So
 * taking one neither repairs unnoticed damage nor closes the gaps.
 */
import * as Effect from "effect/Effect"
import type { PageStorage } from "../../../services/snapshot-content/SharedPages.ts"
import { isDifference } from "./Difference.ts"
import type { PageStore } from "./PageStore.ts"
import { describeDamage, type Shared } from "./SharedSnapshot.ts"
import { pageBytes } from "./Slots.ts"

type Members = Omit<PageStorage, "isDifference">

/**
 * While the disk has room, gaps are closed only if they exceed both this size and half the size of
 * the snapshot's pages.
 */
const largeGapsBytes = 128 << 20

/** Gaps whose total size is below this are not worth closing, even on a full disk. */
const smallGapsBytes = 256 << 10

/**
 * Returns the size of the free slots between the used ones. Returns 0 while pages outside the
 * latest snapshot are in use, for example by a reader of an older snapshot or by a transfer from
 * the leader.
 */
export const gapBytes = ({ slots: { end, usedCount } }: PageStore, latest: Shared | undefined): number =>
  usedCount === latest?.slots.length ? (end - usedCount) * pageBytes : 0

export const hasLargeGaps = (store: PageStore, latest: Shared | undefined): boolean =>
  gapBytes(store, latest) > Math.max(largeGapsBytes, store.slots.usedCount * pageBytes / 2)

const damageIn = (store: PageStore, latest: Shared | undefined): string | undefined => {
  const { damaged } = store.slots
  const slot = damaged.size === 0 ? undefined : latest?.slots.find((one) => damaged.has(one))
  return slot === undefined ? undefined : describeDamage(store, slot)
}

export const membersOf = (store: PageStore, latest: () => Shared | undefined): Omit<Members, "claim" | "shrink"> => {
  // Open the file for writing first, because that marks the missing pages as damaged if the file
  // was deleted or truncated.
  const check = Effect.ignore(Effect.andThen(Effect.scoped(store.openToWrite), store.check(true)))
  const { damageFound } = store.slots
  return {
    isInUse: () => latest() !== undefined,
    check: Effect.suspend(() => latest() === undefined ? Effect.void : check),
    damageFound: Effect.andThen(damageFound.await, Effect.asVoid(damageFound.close)),
    damage: () => damageIn(store, latest()),
    spareBytes: () => {
      const gaps = gapBytes(store, latest())
      return (gaps > smallGapsBytes ? gaps : 0) + Math.max(0, store.fileSlots - store.slots.end) * pageBytes
    }
  }
}

/**
 * Returns a `Storage.pages` that forwards to the real implementation, which exists only after
 * recovery. Until then, `members` returns `undefined`, and the functions do nothing.
 */
export const pagesOnceOpen = (members: () => Members | undefined): PageStorage => ({
  isDifference,
  claim: (transfer, keys) => Effect.suspend(() => members()?.claim(transfer, keys) ?? Effect.undefined),
  isInUse: () => members()?.isInUse() ?? false,
  check: Effect.suspend(() => members()?.check ?? Effect.void),
  damageFound: Effect.suspend(() => members()?.damageFound ?? Effect.never),
  damage: () => members()?.damage(),
  spareBytes: () => members()?.spareBytes() ?? 0,
  shrink: Effect.suspend(() => members()?.shrink ?? Effect.void)
})
