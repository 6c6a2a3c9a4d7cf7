/**
 * Records the write rate, the commit latency and the store's size for the last five minutes. The
 * samples exist only in the browser, so they begin when the page is opened.
 */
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
 * Returns the store's size limit and usage, as the leader reports them. Unless the store is full,
 * the usage leaves out old versions of keys that the store would drop to make room for writes.
 */
export const findStoreLimit = ({ leader, servers }: ClusterView): Limit | undefined =>
  servers.find(({ id }) => id === leader)?.status?.limits?.find(({ name }) => name === "store-bytes")

/** Adds a sample, unless the last one is younger than a second. */
export const addSample = (samples: ReadonlyArray<Sample>, view: ClusterView): ReadonlyArray<Sample> => {
  const last = samples.at(-1)
  if (last !== undefined && view.timeMs >= last.timeMs && view.timeMs - last.timeMs < intervalMs) return samples
  const { commitMs, timeMs, writesPerSecond } = view
  // Drop old samples, and also those later than `timeMs`. Such samples exist if the server's clock
  // was set back, or if another server, with an earlier clock, has sent this view.
  const kept = samples.filter((sample) => sample.timeMs <= timeMs && sample.timeMs >= timeMs - historyMs)
  return [...kept, { timeMs, writesPerSecond, commitMs, storeBytes: findStoreLimit(view)?.used ?? null }]
}

let recorded: ReadonlyArray<Sample> = []

/**
 * Records samples from the server's reports on the cluster. The header uses this hook, so samples
 * are recorded on every page of the dashboard.
 */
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
