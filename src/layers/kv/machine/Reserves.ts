/**
 * Lets some commands exceed the limit of the store or of a quota, so that workers can still finish
 * jobs and empty a full queue. Commands that add new jobs get none of this reserve.
 */
import { allQueues } from "../ReservedPrefixes.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import { isWorkerKey } from "../store/JobIndex.ts"
import { type Change, type Changes, flatten, growthOf, most } from "./Growth.ts"

const inQueue = (rest: string): RegExp => new RegExp(`^${allQueues}[^/]*/(?:${rest})`)

const payloads = inQueue("jobs/|schedules/")
const reports = inQueue("logs/|running/")
const steps = inQueue("steps/")
const delayed = inQueue("delayed/")
const waiting = inQueue("waiting/|groups/waiting/")

/**
 * Records of steps up to this size, without their key, get the largest reserve. A workflow must
 * write some after each wait. If large results could use up their room, no job would reach its end
 * and free any.
 */
const shortStepBytesMax = 512

/**
 * Returns by how much a change may exceed a limit, as a fraction of that limit. The closer a change
 * brings a job to its end, the larger its share. This matters for flows, in which a parent job
 * waits for the results of all its children. With equal shares, the first results of many flows
 * could use up the reserve, and no flow could finish.
 */
const shareOf = ({ after, flow, key }: Change, { max, used }: Room): number => {
  if (!key.startsWith(allQueues) && flow === undefined) return 0
  if (payloads.test(key)) return 0
  if (steps.test(key) && after - key.length <= shortStepBytesMax) return 1 / 2
  if (flow === undefined) return reports.test(key) ? 1 / 8 : 1 / 4
  if (flow.isOldest && used + flow.missing * after <= max * (1 + 1 / 2)) return 1 / 2
  return flow.missing === 1 ? 1 / 4 : 1 / 8
}

const promotionBytesMax = 256

/**
 * Returns true if the changes only move jobs from delayed to waiting. Such a move needs some room,
 * because it makes a job's key a little longer.
 */
const isPromotion = (each: ReadonlyArray<Change>, growth: number): boolean =>
  each.every((change) => growthOf(change) <= 0 || waiting.test(change.key))
  && growth <= promotionBytesMax * each.filter((change) => growthOf(change) < 0 && delayed.test(change.key)).length

/**
 * The bytes reserved for the keys that register a queue's workers (`isWorkerKey`). Workers can then
 * join a queue even after many small job results and errors have filled all other reserves.
 */
export const workerBytesMax = 256 << 10

export interface Room {
  readonly used: number
  readonly max: number
}

/**
 * Returns true if the changes fit into a limit or its reserves. `has` selects the keys that the
 * limit covers.
 */
export const fits = (changes: Changes, has: (key: ByteKey) => boolean, all: Room, workers: Room): boolean => {
  const growth = most(changes, (change) => has(change.key) ? growthOf(change) : 0)
  if (growth === 0 || all.used + growth <= all.max) return true
  const each = flatten(changes).filter(({ key }) => has(key))
  const growing = each.filter((change) => growthOf(change) > 0)
  const share = growing.reduce((least, change) => Math.min(least, shareOf(change, all)), 1)
  return all.used + growth <= all.max * (1 + share) || isPromotion(each, growth)
    || (growing.every(({ key }) => isWorkerKey(key)) && workers.used + growth <= workers.max)
}
