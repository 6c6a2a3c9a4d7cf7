/**
 * Limits the rate at which the jobs of each group begin, from feature level 4 on. Each job that
 * begins writes a key, called a *start*, and a group with too many starts may begin no further job.
 * The leader writes the time into a start later, with its maintenance command `Keep`. The worker's
 * own time would not do, because a command can be applied long after its sender has read the clock.
 */
import { keyBytesMax } from "../../../../layers/kv/model/Limits.ts"
import { unescape } from "../../../../layers/kv/ReservedPrefixes.ts"
import { hasFeature } from "../../../../support/Features.ts"
import { clockStepMs, rateLimitsReadMax } from "../Limits.ts"
import { type QueueKeys, splitKey } from "../QueueKeys.ts"
import { textOf } from "../QueueRecords.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import { countsMs } from "./RateLimitRules.ts"
import { hasCoordinator } from "./RuleContext.ts"

export interface Rate {
  readonly jobs: number
  readonly perMs: number
}

/**
 * Returns the lowest `groupRate` among the queue's workers, which applies to all of them. It reads
 * only the first `rateLimitsReadMax` distinct rates in key order, so it can miss a lower one.
 * Returns `undefined` if no worker has a rate, or while a worker of an earlier version decides
 * which jobs of groups run next (`hasCoordinator`).
 */
export const inForce = (store: Keys, keys: QueueKeys): Rate | undefined => {
  const rates: Array<Rate> = []
  let [next] = hasFeature(store, "groupRates") ? store.first(keys.groupRates, 1) : []
  while (next !== undefined && rates.length < rateLimitsReadMax && !hasCoordinator(store, keys)) {
    const { part } = splitKey(keys.groupRates, next.key)
    const [jobs, perMs] = part.split("-").map(Number)
    rates.push({ jobs: jobs || 1, perMs: perMs || 1 })
    next = store.first(keys.groupRates, 1, `${keys.groupRates}${part}0`)[0]
  }
  return rates.toSorted((a, b) => a.jobs / a.perMs - b.jobs / b.perMs)[0]
}

/**
 * Returns the key prefix of a group's starts. It contains the rate's period, so the count begins at
 * 0 when the period is changed.
 */
const startsOf = (keys: QueueKeys, group: string, { perMs }: Rate): string => `${keys.startsOf(group)}${perMs}-`

/** Returns the number of jobs of a group that may begin now. */
export const left = (store: Keys, keys: QueueKeys, group: string, rate: Rate | undefined): number =>
  rate === undefined ? Infinity : rate.jobs - store.count(startsOf(keys, group, rate))

/**
 * Records that a job of the group starts. Returns false instead if the group's rate is used up.
 * `position` distinguishes the starts within one command.
 */
export const start = (store: Keys, keys: QueueKeys, group: string, rate: Rate, position: number): boolean => {
  if (left(store, keys, group, rate) <= 0) return false
  store.put(`${startsOf(keys, group, rate)}${store.revision}-${position}`, "")
  return true
}

/**
 * Writes the current time into a start's key, and schedules its expiry. It does so if the key has
 * no time yet, or a time more than `clockStepMs` ahead, which shows that the clock was set back.
 */
export const stamp = (store: Keys, keys: QueueKeys, { key, value }: Stored, timeMs: number): void => {
  if (!hasFeature(store, "groupRates") || (value.length > 0 && !(Number(textOf(value)) > timeMs + clockStepMs))) return
  const { id } = splitKey(keys.starts, key)
  store.put(key, String(timeMs))
  store.put(keys.expiringAt(timeMs + countsMs(Number.parseInt(id) || 0), `start/${id}`), key)
}

/** Takes a due entry below `expiring`. If its value is the key of a start, deletes that start. */
export const expire = (store: Keys, keys: QueueKeys, moves: Moves, { value }: Stored): void => {
  const key = !hasFeature(store, "groupRates") || value.length > keyBytesMax ? "" : textOf(value)
  if (!key.startsWith(keys.starts)) return
  store.delete(key)
  moves.groups.add(unescape(splitKey(keys.starts, key).part))
}
