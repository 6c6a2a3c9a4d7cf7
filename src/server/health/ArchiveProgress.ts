/**
 * Combines what the servers report about their archive, for `titan status` and the dashboard. The
 * archive is the external storage to which servers upload snapshots and the committed log.
 */
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { duration } from "../../services/text/Wording.ts"

export interface ArchiveProgress {
  /** The location of the archive. `undefined` if the status was read with a limited token. */
  readonly location: string | undefined
  /** The latest revision that can be restored. `undefined` until a server knows one. */
  readonly index: number | undefined
  readonly lagMs: number
  /** False if servers see different contents at this location, so they don't share one archive. */
  readonly isShared: boolean
}

type Report = NonNullable<ServerStatus["archive"]>

/** A margin for the fact that servers report their status at different moments. */
const marginMs = 10_000

/**
 * Returns true if two servers name the same archive location but see different contents, as with a
 * directory that is local to each. The sign is that the first server has listed the archive's
 * files, and found only snapshots older than one that `other` already knew at that time. Servers
 * never delete the latest snapshot, so a shared archive would have had that snapshot or a later
 * one.
 */
const misses = ({ listAgeMs, location, snapshot: own }: Report, other: Report): boolean => {
  const { snapshot } = other
  if (location !== other.location || listAgeMs === undefined || snapshot === undefined) return false
  if (snapshot.knownMs < listAgeMs + marginMs) return false
  return own === undefined || (own.index === snapshot.index ? own.timeMs < snapshot.timeMs : own.index < snapshot.index)
}

/** Returns the servers that miss a snapshot which another one sees at the same location. */
export const findUnshared = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<ServerStatus> =>
  statuses.filter(({ archive }) => statuses.some((other) => archive && other.archive && misses(archive, other.archive)))

/**
 * Returns one result for each archive. Its lag is the longest lag reported by the servers that know
 * the latest upload. The longest is used because followers understate the lag. They learn of the
 * leader's uploads late, and subtract two minutes to allow for that.
 */
export const measure = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<ArchiveProgress> => {
  const reports = statuses.flatMap(({ archive }) => archive ?? [])
  return [...new Set(reports.map(({ location }) => location))].map((location) => {
    const same = reports.filter((one) => one.location === location)
    const indices = same.flatMap(({ index }) => index ?? [])
    const index = indices.length === 0 ? undefined : Math.max(...indices)
    const isShared = !findUnshared(statuses).some(({ archive }) => archive?.location === location)
    return { location, index, isShared, lagMs: Math.max(...same.map((one) => one.index === index ? one.lagMs : 0)) }
  })
}

/** Example: "the archive s3://acme has a lag of 400 ms, and can restore up to revision 57". */
export const describe = ({ index, isShared, lagMs, location }: ArchiveProgress): string =>
  `the archive${location === undefined ? "" : ` ${location}`} ${
    index === undefined
      ? "can't restore anything yet, as far as the servers know"
      : `has a lag of ${duration(lagMs)}, and can restore up to revision ${index}${
        isShared ? "" : ", but not from every server"
      }`
  }`
