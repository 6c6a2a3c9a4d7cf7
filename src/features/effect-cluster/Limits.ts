/** The limits and intervals of Effect Cluster's storage. */

/**
 * A message is delivered again if it has no reply after this time. Effect's SQL storage does the
 * same.
 */
export const redeliveryMs = 10 * 60 * 1000

/** The most messages that one read of an inbox returns. */
export const inboxPageMax = 1024

/**
 * The shortest time between two checks that the requests which await a reply are still stored.
 * `Sharding` asks for the replies much more often.
 */
export const lostRequestsMs = 5000

/** The number of completed requests that the retention cleanup reads at once. */
export const retentionBatch = 1000

/**
 * For this many milliseconds after its start, a runner deletes no completed requests. An outage may
 * just have ended, so their callers may not have read the replies yet.
 */
export const retentionStartMs = 60_000

/**
 * The lease of the shard locks lasts for this fraction of Effect's setting `shardLockExpiration`.
 * The remaining time lets the other runners notice that a runner is gone, and take its shards.
 */
export const leaseShare = 5 / 6

/** The milliseconds after which a runner checks again that the store still has its shard locks. */
export const verifyMs = 5000
