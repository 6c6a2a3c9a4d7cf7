/** Combines what the servers report about their archive, for `titan status` and the dashboard. */
import { duration } from "../text/Wording.ts"
import type { ServerStatus } from "./ServerStatus.ts"

export interface ArchiveProgress {
  /** `undefined` for a limited token. */
  readonly location: string | undefined
  /** The latest revision that can be restored. `undefined` until a server knows one. */
  readonly index: number | undefined
  readonly lagMs: number
}

/**
 * Returns one result for each archive. Only the servers that know the latest upload tell its lag.
 * The longest one counts, because a follower leaves out two minutes.
 */
export const measure = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<ArchiveProgress> => {
  const reports = statuses.flatMap(({ archive }) => archive ?? [])
  return [...new Set(reports.map(({ location }) => location))].map((location) => {
    const same = reports.filter((one) => one.location === location)
    const indices = same.flatMap(({ index }) => index ?? [])
    const index = indices.length === 0 ? undefined : Math.max(...indices)
    return { location, index, lagMs: Math.max(...same.map((one) => one.index === index ? one.lagMs : 0)) }
  })
}

/** Example: "the archive s3://acme has a lag of 400 ms, and can restore up to revision 57". */
export const describe = ({ index, lagMs, location }: ArchiveProgress): string =>
  `the archive${location === undefined ? "" : ` ${location}`} ${
    index === undefined
      ? "can't restore anything yet, as far as the servers know"
      : `has a lag of ${duration(lagMs)}, and can restore up to revision ${index}`
  }`
