/**
 * The ids of clusters that were restored with a restore time (`--restored-at`), such as
 * `restored-2026-12-21T03:00:00Z-b2b724baf0598940`. The operator must give the same time to all
 * servers of such a cluster. If two servers were given different times, their cluster ids reveal
 * the mistake.
 */

/** Example: 2026-12-21T03:00:00Z. */
export const timeText = (ms: number): string => new Date(ms).toISOString().replace(".000Z", "Z")

/**
 * Returns the id for a cluster that was restored at this time. `hash` covers the backup and the
 * list of servers.
 */
export const make = (restoredAtMs: number, hash: string): string => `restored-${timeText(restoredAtMs)}-${hash}`

/** Returns the time in the id, or `undefined` if the cluster was not restored with one. */
export const timeIn = (clusterId: string): string | undefined =>
  /^restored-(\d{4}-\d\d-\d\dT[\d:.]+Z)-[0-9a-f]{16}$/.exec(clusterId)?.[1]
