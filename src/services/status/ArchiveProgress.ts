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
 * Returns one result for each archive. The longest lag counts, because a follower leaves out two
 * minutes.
 */
export const measure = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<ArchiveProgress> => {
  const reports = statuses.flatMap(({ archive }) => archive ?? [])
  return [...new Set(reports.map(({ location }) => location))].map((location) => {
    const same = reports.filter((one) => one.location === location)
    const indices = same.flatMap(({ index }) => index ?? [])
    return {
      location,
      index: indices.length === 0 ? undefined : Math.max(...indices),
      lagMs: Math.max(...same.map(({ lagMs }) => lagMs))
    }
  })
}

/** Example: "the archive s3://acme has a lag of 400 ms, and can restore up to revision 57". */
export const describe = ({ index, lagMs, location }: ArchiveProgress): string =>
  `the archive${location === undefined ? "" : ` ${location}`} has a lag of ${duration(lagMs)}, and ${
    index === undefined ? "no server knows yet what it can restore" : `can restore up to revision ${index}`
  }`
