/** The settings that tune the log, snapshots and replication, a part of `ServerSettings.ts`. */
import * as Raft from "../../domain/Settings.ts"
import { segmentBytesDefault, segmentBytesMax } from "../../layers/storage/Limits.ts"

/**
 * The smallest allowed size of a log file. Every new file costs at least two syncs, so smaller
 * files would slow down writes.
 */
const logSegmentBytesMin = 64 << 10

export const settings = {
  snapshotEntries: {
    flag: "snapshot-entries",
    type: "number",
    default: Raft.defaults.snapshotEntries,
    meaning: "Take a snapshot after this many entries were applied since the last one"
  },
  snapshotBytes: {
    flag: "snapshot-bytes",
    type: "size",
    default: Raft.defaults.snapshotBytes,
    meaning: "Take a snapshot after entries of this size in memory were applied since the last one"
  },
  snapshotGrowthPercent: {
    flag: "snapshot-growth-percent",
    type: "number",
    default: Raft.defaults.snapshotGrowthPercent,
    meaning:
      "Delay a snapshot until the applied entries have at least this percentage of the size of the last one; 0: no delay"
  },
  snapshotChunkBytes: {
    flag: "snapshot-chunk-bytes",
    type: "size",
    default: Raft.defaults.snapshotChunkBytes,
    meaning: "Maximum bytes of a snapshot in one message"
  },
  snapshotBytesPerSecondMax: {
    flag: "snapshot-bytes-per-second",
    type: "size",
    default: Raft.defaults.snapshotBytesPerSecondMax,
    meaning: "Approximate maximum rate at which a snapshot is sent to a follower"
  },
  logTailEntriesMax: {
    flag: "log-tail-entries",
    type: "number",
    default: Raft.defaults.logTailEntriesMax,
    meaning: "Maximum number of entries that stay in the log after a snapshot, for followers that are slightly behind"
  },
  logSegmentBytes: {
    flag: "log-segment-bytes",
    type: "size",
    default: segmentBytesDefault,
    min: logSegmentBytesMin,
    max: segmentBytesMax,
    meaning: "Size of a log file in bytes"
  },
  logEntriesMax: {
    flag: "log-entries-max",
    type: "number",
    default: Raft.defaults.logEntriesMax,
    meaning:
      "Maximum number of entries in the log: a snapshot is taken at half of it at the latest, and writes are refused at the limit"
  },
  logBytesMax: {
    flag: "log-bytes-max",
    type: "size",
    default: Raft.defaults.logBytesMax,
    meaning: "Maximum memory for the log, with the same rules; the default is at most a fifth of the heap"
  },
  uncommittedBytesMax: {
    flag: "uncommitted-bytes-max",
    type: "size",
    default: Raft.defaults.uncommittedBytesMax,
    meaning: "Maximum memory for entries that a leader has accepted but not committed"
  },
  compareIntervalMs: {
    flag: "compare-interval-ms",
    type: "number",
    default: Raft.defaults.compareIntervalMs,
    meaning: "Shortest time between two comparisons of the servers' states; 0 turns them off"
  },
  peerProtocol: {
    flag: "peer-protocol",
    type: ["frames", "rpc"],
    default: "frames",
    meaning:
      "Protocol for calling other servers: frames (upgraded HTTP connections, less work for each message) or rpc (Effect RPC over WebSockets); every server accepts both"
  },
  promotionLagEntriesMax: {
    flag: "promotion-lag-entries",
    type: "number",
    otherwise: "no limit",
    meaning:
      "Maximum number of committed entries that a learner may lack when it becomes a voter; it must also keep up within an election timeout. The leader's value counts"
  }
} as const
