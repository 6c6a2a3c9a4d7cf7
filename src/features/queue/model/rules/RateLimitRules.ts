/**
 * Limits the number of jobs that begin per period. A limit applies to all workers of a queue for as
 * long as any worker has it in its options.
 *
 * The command that dispatches jobs counts their starts, but records no time, because it can be
 * applied long after its sender has read the clock. The leader adds the time with its maintenance
 * command `Keep`, and removes the starts when they no longer count.
 */
import { hasFeature } from "../../../../support/Features.ts"
import { rateLimitsMax, rateLimitsReadMax } from "../Limits.ts"
import { type QueueKeys, splitKey, timeIn } from "../QueueKeys.ts"
import { decodeWindow, encodeWindow, type RateWindow, type Starts } from "../QueueRecords.ts"
import type { Keys, Stored } from "./JobMoves.ts"

interface Limit extends RateWindow {
  readonly key: string
  readonly jobs: number
  readonly perMs: number
}

/** The period is divided into this many parts. Starts in one part share an entry, to save space. */
const parts = 50

/** A start that lies more than this far in the future shows that the clock was set back. */
const setBackMs = 1000

/**
 * Returns how long a start counts towards the limit: the period, plus a margin because a worker
 * needs a moment to begin its job.
 */
export const countsMs = (perMs: number): number => perMs + Math.min(25, Math.ceil(perMs / 10))

const sum = (list: ReadonlyArray<Starts>): number => list.reduce((total, [, count]) => total + count, 0)

/**
 * Appends a count of starts to a list. If `joins` returns true for the time or revision of the last
 * entry, it merges them into that entry instead.
 */
const extended = (list: ReadonlyArray<Starts>, [at, count]: Starts, joins: (lastAt: number) => boolean) => {
  const last = list.at(-1)
  return last !== undefined && joins(last[0])
    ? list.with(list.length - 1, [Math.max(at, last[0]), last[1] + count])
    : [...list, [at, count] as const]
}

/**
 * Returns the stored limits. Limits that no worker uses any more stay until their period ends, and
 * can fill the first read of `rateLimitsReadMax` keys. If that read is full, the limits in use are
 * therefore also looked up one by one.
 */
const storedLimits = (store: Keys, keys: QueueKeys): ReadonlyArray<Stored> => {
  const first = store.first(keys.limits, rateLimitsReadMax)
  const last = first[rateLimitsReadMax - 1]
  if (last === undefined || !hasFeature(store, "allRateLimits")) return first
  const all = [...first]
  for (let [used] = store.first(keys.limited, 1), left = rateLimitsMax; used !== undefined && left > 0; left--) {
    const { part } = splitKey(keys.limited, used.key)
    const limit = store.get(`${keys.limits}${part}`)
    if (limit !== undefined && !all.some(({ key }) => key === limit.key)) all.push(limit)
    used = store.first(keys.limited, 1, `${keys.limited}${part}0`)[0]
  }
  return all
}

const limitsOf = (store: Keys, keys: QueueKeys): ReadonlyArray<Limit> =>
  storedLimits(store, keys).map(({ key, value }) => {
    const [jobs = 0, perMs = 0] = key.slice(keys.limits.length).split("-").map(Number)
    const { fresh, timed } = decodeWindow(value)
    return { key, jobs: jobs || 0, perMs: perMs || 0, fresh, timed }
  })

/** Returns true if a worker has the limit with this key. */
const isUsed = (store: Keys, keys: QueueKeys, key: string): boolean => store.count(keys.limitedBy(key)) > 0

export const inForce = (store: Keys, keys: QueueKeys): ReadonlyArray<Limit> =>
  limitsOf(store, keys).filter(({ key }) => isUsed(store, keys, key))

/**
 * Returns the number of jobs that may begin now, under both the rate limits and the lowest
 * `totalConcurrency` of the workers.
 */
export const allowance = (store: Keys, keys: QueueKeys, limits = inForce(store, keys)): number => {
  const [total] = hasFeature(store, "totalConcurrency") ? store.first(keys.runningLimits, 1) : []
  const free = total === undefined ? Infinity : timeIn(keys.runningLimits, total.key) - store.count(keys.running)
  return Math.max(0, Math.min(free, ...limits.map(({ fresh, jobs, timed }) => jobs - sum(fresh) - sum(timed))))
}

export const count = (store: Keys, limits: ReadonlyArray<Limit>, jobs: number): void => {
  for (const { fresh, key, timed } of jobs === 0 ? [] : limits) {
    store.put(key, encodeWindow({ fresh: extended(fresh, [store.revision, jobs], () => fresh.length >= parts), timed }))
  }
}

/**
 * Records `timeMs` as the time of the starts that have none yet, up to the revision `seen`. Also
 * drops the starts that are too old to count.
 */
export const maintain = (store: Keys, keys: QueueKeys, timeMs: number, seen: number = Infinity): void => {
  for (const { fresh, key, perMs, timed } of limitsOf(store, keys)) {
    const isSeen = ([revision]: Starts): boolean => revision <= seen || revision > store.revision
    const isAhead = ([atMs]: Starts): boolean => atMs > timeMs + setBackMs
    const jobs = sum(fresh.filter(isSeen)) + sum(timed.filter(isAhead))
    const left = timed.filter((starts) => !isAhead(starts) && starts[0] + countsMs(perMs) > timeMs)
    const partOf = (atMs: number): number => Math.floor(atMs / Math.ceil(perMs / parts))
    const next = jobs === 0 ? left : extended(left, [timeMs, jobs], (atMs) => partOf(atMs) >= partOf(timeMs))
    const unseen = fresh.filter((one) => !isSeen(one))
    if (fresh.length + next.length === 0 && !isUsed(store, keys, key)) store.delete(key)
    else if (jobs > 0 || left.length < timed.length) store.put(key, encodeWindow({ fresh: unseen, timed: next }))
  }
}

/**
 * Returns, for each limit, the time at which its oldest starts stop counting. The leader must run
 * `maintain` then.
 */
export const endsMs = (store: Keys, keys: QueueKeys): ReadonlyArray<number> =>
  limitsOf(store, keys).flatMap(({ perMs, timed: [first] }) => first === undefined ? [] : [first[0] + countsMs(perMs)])
