/** Describes the limit of the store, and warns long before it is reached. */
import * as LimitAdvice from "../../../server/health/LimitAdvice.ts"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import { isReached, type Limit, usedShare } from "../../../services/status/Limit.ts"
import { byteSize, wholeDuration } from "../../../services/text/Wording.ts"
import { type Sample, timeUntilFull } from "./Samples.ts"

/**
 * Returns the text that follows the store's size, such as " of 2 GiB". It is empty while the
 * leader's status is unknown.
 */
export const describeLimit = ({ leader, servers, store }: ClusterView): string => {
  if (typeof store?.bytesMax === "number") return ` of ${byteSize(store.bytesMax)}`
  const { status } = servers.find(({ id }) => id === leader) ?? {}
  return status?.limits === undefined ? "" : " without a limit"
}

const soonMs = 24 * 3_600_000

/** Returns the warning for a store that is nearly full, or soon will be. */
export const storeWarning = (
  limit: Limit | undefined,
  samples: ReadonlyArray<Sample>
): string | undefined => {
  if (limit === undefined) return undefined
  if (isReached(limit)) return "The store is full: it refuses writes that need more room."
  const untilFullMs = timeUntilFull(samples, limit.max)
  const isSoon = untilFullMs !== undefined && untilFullMs < soonMs
  const forecast = isSoon ? `If it goes on growing like this, it is full in ${wholeDuration(untilFullMs)}.` : ""
  if (!LimitAdvice.isNear(limit)) return isSoon ? `The store grows. ${forecast}` : undefined
  const percent = Math.floor(100 * usedShare(limit))
  return `The store is ${percent} % full. A full store refuses writes. ${forecast}`.trim()
}
