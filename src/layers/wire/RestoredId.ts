/**
 * The ids of restored and recovered clusters, which have the time of that command:
 *
 * ```
 * restored-2026-12-21T03:00:00Z-b2b724baf0598940-2    titan snapshot restore
 * 7c1e09aa-recovered-2026-12-21T03:00:00Z-5d20f6c3    titan recover
 * ```
 *
 * The operator must give the same time to all servers of a restore (`--restored-at`). If two
 * servers were given different times, their cluster ids reveal the mistake.
 *
 * The last digit of a restored id numbers its format. Titan 0.7.0 and earlier leave it out, and
 * give a recovered cluster only 16 hexadecimal digits.
 */

/** Example: 2026-12-21T03:00:00Z. */
export const timeText = (ms: number): string => new Date(ms).toISOString().replace(".000Z", "Z")

const restored = /^restored-(\d{4}-\d\d-\d\dT[\d:.]+Z)-[0-9a-f]{16}(-2)?$/
const recovered = /^.{1,8}-recovered-(\d{4}-\d\d-\d\dT[\d:.]+Z)-[0-9a-f]{8}$/

/** Returns the beginning of the ids of all clusters that were restored at this time. */
export const prefixAt = (restoredAtMs: number): string => `restored-${timeText(restoredAtMs)}-`

/**
 * Returns the id for a cluster that was restored at this time. `hash` covers the backup and the
 * list of servers.
 */
export const make = (restoredAtMs: number, hash: string): string => `${prefixAt(restoredAtMs)}${hash}-2`

/**
 * Returns the id for a cluster that was recovered at this time. It begins with the last 8
 * characters of the server's former disk id, so that a client can recognize that the cluster was
 * recovered from a server of its own cluster (`OwnCluster.ts`). `random` has 8 hexadecimal digits.
 */
export const ofRecovery = (diskId: string, recoveredAtMs: number, random: string): string =>
  `${diskId.slice(-8)}-recovered-${timeText(recoveredAtMs)}-${random}`

/** Returns the time in the id, or `undefined` if the cluster was not restored with one. */
export const timeIn = (clusterId: string): string | undefined => restored.exec(clusterId)?.[1]

/** Returns the time of the restore or recovery, or `undefined` if the id has none. */
export const beganMs = (clusterId: string): number | undefined => {
  const time = timeIn(clusterId) ?? recovered.exec(clusterId)?.[1]
  return time === undefined ? undefined : Date.parse(time)
}

/** Returns true if Titan 0.8.0 or later has restored or recovered the cluster. */
export const hasPresentFormat = (clusterId: string): boolean =>
  restored.exec(clusterId)?.[2] !== undefined || recovered.test(clusterId)
