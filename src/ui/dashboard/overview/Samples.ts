/** Keeps the key figures of the last minutes, from the moment when the page was opened. */
import { useEffect } from "preact/hooks"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import type { Limit } from "../../../services/status/Limit.ts"
import { useCluster } from "../state/Cluster.ts"

export interface Sample {
  readonly timeMs: number
  readonly writesPerSecond: number | null
  readonly commitMs: number | null
  /** The bytes of the store that count towards its limit. */
  readonly storeBytes: number | null
}

const historyMs = 5 * 60_000
const intervalMs = 1000

/**
 * Returns the limit of the store as the leader reports it. Earlier values of keys count as free
 * space if the store would drop them to make room for new writes.
 */
export const findStoreLimit = ({ leader, servers }: ClusterView): Limit | undefined =>
  servers.find(({ id }) => id === leader)?.status?.limits?.find(({ name }) => name === "store-bytes")

/** Adds a sample, unless the last one is younger than a second. */
export const addSample = (samples: ReadonlyArray<Sample>, view: ClusterView): ReadonlyArray<Sample> => {
  const last = samples.at(-1)
  if (last !== undefined && view.timeMs >= last.timeMs && view.timeMs - last.timeMs < intervalMs) return samples
  const { commitMs, timeMs, writesPerSecond } = view
  // Also drop samples from the future. They appear if the time now comes from another server, or
  // the clock was set back.
  const kept = samples.filter((sample) => sample.timeMs <= timeMs && sample.timeMs >= timeMs - historyMs)
  return [...kept, { timeMs, writesPerSecond, commitMs, storeBytes: findStoreLimit(view)?.used ?? null }]
}

let recorded: ReadonlyArray<Sample> = []

/** Records a sample for each new view. The header calls it, so it runs on every page. */
export const useRecorder = (): void => {
  const { view } = useCluster()
  useEffect(() => {
    if (view !== undefined) recorded = addSample(recorded, view)
  }, [view])
}

export const samples = (): ReadonlyArray<Sample> => recorded

const measuredMsMin = 60_000

/**
 * Returns the time until the store reaches `bytesMax` if it goes on growing as it did over the last
 * minutes. Returns `undefined` if it doesn't grow, or if less than a minute is known.
 */
export const timeUntilFull = (samples: ReadonlyArray<Sample>, bytesMax: number): number | undefined => {
  const known = samples.filter(({ storeBytes }) => storeBytes !== null)
  const first = known[0]
  const last = known.at(-1)
  if (first === undefined || last === undefined || last.timeMs - first.timeMs < measuredMsMin) return undefined
  const grown = (last.storeBytes ?? 0) - (first.storeBytes ?? 0)
  return grown <= 0 ? undefined : (bytesMax - (last.storeBytes ?? 0)) * (last.timeMs - first.timeMs) / grown
}
