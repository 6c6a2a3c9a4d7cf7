/**
 * Reserves part of the store's capacity for coordination features, such as leases, locks and
 * elections. They then still work when the store is too full for bulk data, such as plain keys,
 * queues and caches.
 */
import { type Area, prefixOf } from "../ReservedPrefixes.ts"
import { areaOf } from "../store/AreaSizes.ts"
import { grantBytes } from "../store/Grants.ts"
import type { State } from "../store/State.ts"
import { flatten, type Growth, growthOf, most } from "./Growth.ts"

const kinds: Readonly<Record<Area, "Bulk" | "Coordination">> = {
  abandoned: "Coordination",
  barriers: "Coordination",
  breakers: "Coordination",
  caches: "Bulk",
  cluster: "Bulk",
  counters: "Coordination",
  cron: "Coordination",
  elections: "Coordination",
  flows: "Bulk",
  limits: "Coordination",
  locks: "Coordination",
  queues: "Bulk",
  runs: "Coordination",
  semaphores: "Coordination",
  suspects: "Bulk",
  turns: "Coordination",
  values: "Bulk"
}

const areas = new Set(
  (Object.keys(kinds) as Array<Area>).filter((area) => kinds[area] === "Coordination").map((area) => prefixOf(area))
)

/**
 * Leases and the keys of all coordination features together may use this fraction of the store's
 * limit, even if the store is already full.
 */
export const sharedShare = 1 / 16

/**
 * The share of the store's limit that each coordination feature may always use, so that a flood of
 * rate limits, for example, doesn't stop locks.
 */
const ownShare = 1 / 64
const ownBytesMin = 256 << 10

/** Returns the bytes that all leases and all keys of coordination features take. */
export const bytesIn = (state: State): number =>
  [...areas].reduce((sum, area) => sum + state.areas.of(area), state.grants.size * grantBytes)

export interface Need {
  readonly bytes: number
  readonly hasOwnRoom: boolean
}

/**
 * Returns the bytes that a coordination command needs, and whether they fit into the share that its
 * feature may always use (`ownShare`). Returns `undefined` for any other command.
 */
export const needOf = (state: State, { changes, isLease }: Growth, bytesMax: number): Need | undefined => {
  const ownBytes = Math.max(ownBytesMin, ownShare * bytesMax)
  if (isLease === true) return { bytes: grantBytes, hasOwnRoom: (state.grants.size + 1) * grantBytes <= ownBytes }
  const written = flatten(changes).filter(({ after }) => after > 0).map(({ key }) => areaOf(key))
  if (written.length === 0 || !written.every((area) => areas.has(area))) return undefined
  const bytes = most(changes, growthOf)
  return { bytes, hasOwnRoom: bytes === 0 || written.every((area) => state.areas.of(area) + bytes <= ownBytes) }
}
