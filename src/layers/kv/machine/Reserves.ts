/**
 * The room beyond a limit, of the store or of a quota, for the commands that lead out of a full
 * queue. New jobs get none of it.
 */
import { allQueues } from "../ReservedPrefixes.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import { isWorkerKey } from "../store/JobIndex.ts"
import { type Change, type Changes, flatten, growthOf, most } from "./Growth.ts"

const inQueue = (rest: string): RegExp => new RegExp(`^${allQueues}[^/]*/(?:${rest})`)

const payloads = inQueue("jobs/|schedules/")
const reports = inQueue("logs/|running/")
const delayed = inQueue("delayed/")
const waiting = inQueue("waiting/|groups/waiting/")

/**
 * Returns the share of a limit that a change may use beyond it. The shares grow with what a change
 * does for the end of jobs, so that the first results of many flows don't keep all from finishing.
 */
const shareOf = ({ after, flow, key }: Change, { max, used }: Room): number => {
  if (!key.startsWith(allQueues) && flow === undefined) return 0
  if (payloads.test(key)) return 0
  if (flow === undefined) return reports.test(key) ? 1 / 8 : 1 / 4
  if (flow.isOldest && used + flow.missing * after <= max * (1 + 1 / 2)) return 1 / 2
  return flow.missing === 1 ? 1 / 4 : 1 / 8
}

const promotionBytesMax = 256

/** Returns true if the changes only let delayed jobs wait, whose keys get a little longer. */
const isPromotion = (each: ReadonlyArray<Change>, growth: number): boolean =>
  each.every((change) => growthOf(change) <= 0 || waiting.test(change.key))
  && growth <= promotionBytesMax * each.filter((change) => growthOf(change) < 0 && delayed.test(change.key)).length

/** Short results and errors can fill any reserve, so the keys of workers have their own room. */
export const workerBytesMax = 256 << 10

export interface Room {
  readonly used: number
  readonly max: number
}

/** Returns true if the changes of the keys that a limit `has` fit into it, or into its reserves. */
export const fits = (changes: Changes, has: (key: ByteKey) => boolean, all: Room, workers: Room): boolean => {
  const growth = most(changes, (change) => has(change.key) ? growthOf(change) : 0)
  if (growth === 0 || all.used + growth <= all.max) return true
  const each = flatten(changes).filter(({ key }) => has(key))
  const growing = each.filter((change) => growthOf(change) > 0)
  const share = growing.reduce((least, change) => Math.min(least, shareOf(change, all)), 1)
  return all.used + growth <= all.max * (1 + share) || isPromotion(each, growth)
    || (growing.every(({ key }) => isWorkerKey(key)) && workers.used + growth <= workers.max)
}
