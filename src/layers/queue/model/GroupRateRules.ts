/**
 * Limits the jobs of each group that begin in a time, from feature level 4 on. Each start has a
 * key, and a group with too many gets no turn. The leader adds its time to a start with `Keep`,
 * because a worker's command can be applied long after its sender has read the clock.
 */
import { keyBytesMax } from "../../kv/model/Limits.ts"
import { unescape } from "../../kv/ReservedPrefixes.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import { rateLimitsReadMax } from "./Limits.ts"
import { type QueueKeys, splitKey } from "./QueueKeys.ts"
import { textOf } from "./QueueRecords.ts"
import { countsMs } from "./RateLimitRules.ts"

interface Rate {
  readonly jobs: number
  readonly perMs: number
}

/** Returns the lowest rate that a worker has. */
export const inForce = (store: Keys, keys: QueueKeys): Rate | undefined =>
  (store.level < 4 ? [] : store.first(keys.groupRates, rateLimitsReadMax)).map(({ key }) => {
    const [jobs, perMs] = splitKey(keys.groupRates, key).part.split("-").map(Number)
    return { jobs: jobs || 1, perMs: perMs || 1 }
  }).toSorted((a, b) => a.jobs / a.perMs - b.jobs / b.perMs)[0]

/** Returns the number of jobs of a group that may begin now. */
export const left = (store: Keys, keys: QueueKeys, group: string, rate: Rate | undefined): number =>
  rate === undefined ? Infinity : rate.jobs - store.count(keys.startsOf(group))

/** Counts a start, or returns false if the group must wait. `position` is unique in the command. */
export const start = (store: Keys, keys: QueueKeys, group: string, rate: Rate, position: number): boolean => {
  if (left(store, keys, group, rate) <= 0) return false
  store.put(`${keys.startsOf(group)}${store.revision}-${position}`, "")
  return true
}

export const stamp = (store: Keys, keys: QueueKeys, { key, value }: Stored, timeMs: number): void => {
  if (store.level < 4 || value.length > 0) return
  store.put(key, String(timeMs))
  const endMs = timeMs + countsMs(inForce(store, keys)?.perMs ?? 0)
  store.put(keys.expiringAt(endMs, `start/${splitKey(keys.starts, key).id}`), key)
}

/** Deletes the start that a key below `expiring` names. */
export const expire = (store: Keys, keys: QueueKeys, moves: Moves, { value }: Stored): void => {
  const key = store.level < 4 || value.length > keyBytesMax ? "" : textOf(value)
  if (!key.startsWith(keys.starts)) return
  store.delete(key)
  moves.groups.add(unescape(splitKey(keys.starts, key).part))
}
