/**
 * The room beyond a limit, of the store or of a quota, for the commands that lead out of a full
 * queue. New jobs get none of it.
 */
import { allFlows } from "../jobs/FlowRecords.ts"
import { allQueues } from "../Names.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import { isWorkerKey } from "../store/JobIndex.ts"
import { type Change, type Changes, flatten, growthOf, most } from "./Growth.ts"

/** The share of the limit that these keys may use beyond it. The first matching row counts. */
const shares: ReadonlyArray<readonly [RegExp, number]> = [
  [new RegExp(`^${allQueues}[^/]*/jobs/`), 0],
  // Logs and progress leave room for results.
  [new RegExp(`^${allQueues}[^/]*/(?:logs|running)/`), 1 / 8],
  [new RegExp(`^${allQueues}|^${allFlows}[^/]*/[^/]*/results/`), 1 / 4]
]

const shareOf = ({ key }: Change): number => shares.find(([pattern]) => pattern.test(key))?.[1] ?? 0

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
  const growing = flatten(changes).filter((change) => growthOf(change) > 0 && has(change.key))
  const share = growing.reduce((least, change) => Math.min(least, shareOf(change)), 1)
  return all.used + growth <= all.max * (1 + share)
    || (growing.every(({ key }) => isWorkerKey(key)) && workers.used + growth <= workers.max)
}
