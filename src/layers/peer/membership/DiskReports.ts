/**
 * Decides which server is right when two servers remember different disks for the same server id.
 * Whenever servers connect, each sends a *report* of the disk ids that it remembers.
 *
 * An id may be removed, and added again with another disk. A server that was down meanwhile still
 * knows the former disk. So each id has a log index, `since`. A disk that had the id before that
 * index is outdated. `since` rises in two ways:
 *
 * - A log entry adds the id to the configuration. `since` becomes the index of the previous
 *   configuration, which is committed and lacks the id.
 * - A server that waited to be added installs its first snapshot, which does not list it as a
 *   voter. That snapshot covers the removal of any earlier server with the same id (rule M8 in
 *   `docs/PROOF.md`), so `since` becomes the snapshot's index.
 *
 * A higher `since` in another server's report doesn't prove that the reported disk is right. The
 * reporter may have applied the entry that adds the id late, and then accepted the first disk that
 * answered under that id. A downgrade to an older version of Titan also loses the stored values of
 * `since`. So a report replaces a known disk only if this server has missed the change: its own log
 * has shown no configuration after the reported index.
 */
import * as Configuration from "../../../domain/Configuration.ts"
import type { LogIndex } from "../../../domain/Entry.ts"
import { isDiskId, isNodeId, type NodeId } from "../../../domain/NodeId.ts"
import type { DiskId } from "../../../services/Storage.ts"
import type { NodeView } from "../../../services/Transport.ts"
import type * as PeerRpc from "../connections/PeerRpc.ts"

/**
 * The disks that a server knows. `since` has the log index from which each id has had its disk. A
 * missing entry means index 0.
 */
export interface Report {
  readonly disks: ReadonlyMap<NodeId, DiskId>
  readonly since: ReadonlyMap<NodeId, LogIndex>
}

export const sinceOf = ({ since }: Report, id: NodeId): LogIndex => since.get(id) ?? 0

/** Entries of a report beyond this number are ignored. No real cluster has that many servers. */
const reportedDisksMax = 1024

/** Returns the valid entries of another server's report about disks. */
export const validDisks = (disks: ReadonlyArray<readonly [NodeId, DiskId]> = []): ReadonlyMap<NodeId, DiskId> =>
  new Map(disks.slice(0, reportedDisksMax).filter(([id, diskId]) => isNodeId(id) && isDiskId(diskId)))

export const reportIn = ({ disks, since = [] }: Pick<PeerRpc.Welcome, "disks" | "since">): Report => ({
  disks: validDisks(disks),
  since: new Map(since.slice(0, reportedDisksMax).filter(([id, index]) => isNodeId(id) && index > 0))
})

/**
 * Returns the ids that were added by configurations that are in `after` but not in `before`. Each
 * id is mapped to its `since` (see the header).
 */
export const additions = (before: Configuration.InForce, after: Configuration.InForce): ReadonlyMap<NodeId, LogIndex> =>
  new Map(after.along.flatMap((one, i) => {
    const previous = after.along[i - 1]
    if (previous === undefined || before.along.includes(one)) return []
    return Configuration.members(one.configuration)
      .filter((id) => !Configuration.isMember(previous.configuration, id))
      .map((id) => [id, previous.index] as const)
  }))

/**
 * Returns true if `id` waits to be added to a cluster: its log is empty, and its configuration is
 * `Configuration.unknown` or lists only other servers.
 */
export const isJoining = (id: NodeId, { configurations, lastIndex }: NodeView): boolean =>
  lastIndex === 0 && !Configuration.isMember(configurations.latest, id)

/**
 * Returns true if `id` was waiting to be added, and has now installed its first snapshot. Returns
 * false if that snapshot lists `id` as a voter. A newly added server always begins as a learner, so
 * such a snapshot can't be from its addition.
 */
export const hasJoined = (id: NodeId, before: NodeView, after: NodeView): boolean =>
  isJoining(id, before) && after.snapshotIndex > 0 &&
  !Configuration.isVoter(after.configurations.along[0].configuration, id)
