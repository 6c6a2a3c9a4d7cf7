/** The status of a node, as programs see it. */
import * as Configuration from "../../domain/Configuration.ts"
import * as DiskWaits from "../../domain/DiskWaits.ts"
import type { LogIndex } from "../../domain/Entry.ts"
import * as Levels from "../../domain/Levels.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import * as NodeState from "../../domain/NodeState.ts"
import { hasForgotten, type Progress } from "../../domain/Progress.ts"
import type { Snapshot } from "../../domain/Snapshot.ts"
import type { Contact } from "../Transport.ts"
import type { Gap } from "./LeaderlessClock.ts"
import type { Receiving, SharedFields } from "./SharedFields.ts"

export type { Archiving, Backups, Receiving, Sending } from "./SharedFields.ts"

/** The fields of a status that are derived from the state of the Raft core. */
export interface CoreStatus {
  readonly leaderId: NodeId | undefined
  /**
   * True after `titan recover`, until the server has saved the recovered state. It takes no
   * requests before that.
   */
  readonly isRecovering?: boolean
  /** The latest snapshot on this server's disk; index 0 stands for no snapshot. */
  readonly snapshot: Snapshot
  /** The configuration in force, whether it is committed or not. */
  readonly configuration: Configuration.Configuration
  readonly isConfigurationCommitted: boolean
  /** On a leader: the progress of every other member, including one that is being removed. */
  readonly followers: ReadonlyArray<FollowerStatus>
  /** On a leader: the target of a leadership transfer. */
  readonly transferringTo: NodeId | undefined
  /** The range of the election timeout, in milliseconds. */
  readonly electionTimeoutMsMin: number
  readonly electionTimeoutMsMax: number
}

/**
 * The status of a node, and its view of the cluster.
 *
 * **Details**
 *
 * Indices are positions in the log. Only a leader has `followers` and `transferringTo`.
 *
 * @category models
 * @since 0.1.0
 */
export interface Status extends CoreStatus, SharedFields {
  /** The time without a known leader; `undefined` while there is one. */
  readonly leaderless: Gap | undefined
  /** The feature levels that this server and the members it is connected to support. */
  readonly supportedLevels?: ReadonlyMap<NodeId, number>
  /**
   * Like `supportedLevels`, but for Titan's own feature level. That level is separate
   * (`titanLevel`) if a user's state machine runs without the key-value store.
   */
  readonly supportedTitanLevels?: ReadonlyMap<NodeId, number>
  /**
   * Present in a new cluster until its first feature level is committed. The cluster needs all its
   * members for that.
   */
  readonly isFounding?: true
  /**
   * Present until this server has applied the lowest feature level at which it takes requests.
   * `isOldData` is true if the log has commands, but no entry with that level. `holders` keep the
   * level away with `holdUpgrades`, and `outdated` members don't support it.
   */
  readonly lowLevel?: {
    readonly isOldData: boolean
    readonly holders: ReadonlyArray<NodeId>
    readonly outdated: ReadonlyArray<NodeId>
  }
  /** The milliseconds for which a write to this server's log has hung, if one does. */
  readonly diskHungMs?: number | undefined
  /** Present while a full disk still has room for the log, so that deletes work. */
  readonly hasDiskReserve?: true
  /**
   * The work at which the state machine has stalled, if it has. The server then applies no entries
   * and answers no queries.
   */
  readonly stalled?: Stall | undefined
  /**
   * Present after a start or an outage, until the server has applied the cluster's log. `entries`
   * is the number of entries that the server knows it has yet to apply.
   */
  readonly catchingUp?: { readonly entries: number }
  /** The snapshot that this server is receiving from the leader. */
  readonly receiving: Receiving | undefined
  /** This server's connections to the other members. */
  readonly peers: ReadonlyArray<Contact>
  /** The wall clock of this host, in milliseconds since 1970. */
  readonly timeMs: number
  /** True if the node accepts no more work, because its disk failed or it is closing. */
  readonly isStopped: boolean
  /** Present while the log is full, and the snapshot that would shorten it has failed. */
  readonly isLogStuck?: true
  /** The certificates with which this server works, if it uses TLS. */
  readonly certificates?: ReadonlyArray<Certificate> | undefined
}

/**
 * A certificate in use: the server's own, or the CA's.
 *
 * @category models
 * @since 0.2.0
 */
export interface Certificate {
  readonly name: "server" | "ca"
  /** In milliseconds since 1970. */
  readonly validUntilMs: number
}

/**
 * The progress of another member, as its leader knows it.
 *
 * @category models
 * @since 0.1.0
 */
export interface FollowerStatus {
  readonly id: NodeId
  readonly progress: Progress["_tag"]
  readonly matchIndex: LogIndex
  /** True if the member has lost entries that it had acknowledged, and must be replaced. */
  readonly hasForgotten?: boolean
  /** Milliseconds since it last answered the leader; `undefined` if it hasn't yet. */
  readonly contactAgeMs: number | undefined
}

const describeFollowers = (state: NodeState.NodeState, nowMs: number): ReadonlyArray<FollowerStatus> => {
  const { role } = state
  if (role._tag !== "Leader") return []
  return Array.from(role.progress, ([id, progress]) => ({
    id,
    progress: progress._tag,
    matchIndex: progress.matchIndex,
    ...(hasForgotten(progress) && { hasForgotten: true }),
    contactAgeMs: progress.hasAnswered ? Math.max(0, Math.round(nowMs - progress.lastContactMs)) : undefined
  })).filter(({ id }) => id !== state.id)
}

const describeWaits = (state: NodeState.NodeState, nowMs: number): Pick<Status, "notStoring"> => {
  if (!NodeState.isLeader(state)) return {}
  const notStoring = Configuration.members(state.configuration.latest)
    .filter((id) => DiskWaits.isStalled(state, id, nowMs))
    .map((id) => ({ id, ms: Math.round(DiskWaits.waitedMs(state, id, nowMs)) }))
  return notStoring.length === 0 ? {} : { notStoring }
}

export const describeNode = (
  state: NodeState.NodeState,
  clusterId: string,
  nowMs: number
): CoreStatus & Omit<SharedFields, "disk" | "sending"> => ({
  id: state.id,
  clusterId,
  role: state.role._tag,
  term: state.term,
  leaderId: NodeState.knownLeader(state),
  commitIndex: state.commitIndex,
  lastApplied: state.lastApplied,
  prevLogIndex: state.log.prev.index,
  ...(NodeState.isRecovering(state) ? { isRecovering: true } : {}),
  lastLogIndex: state.log.lastIndex,
  snapshot: state.snapshot,
  configuration: state.configuration.latest,
  configurationIndex: state.configuration.latestIndex,
  isConfigurationCommitted: state.configuration.latestIndex <= state.commitIndex
    && !Configuration.isUnknown(state.configuration.latest),
  level: Levels.latest(state.levels),
  ...(state.settings.leaderPriority ? { leaderPriority: state.settings.leaderPriority } : {}),
  followers: describeFollowers(state, nowMs),
  ...describeWaits(state, nowMs),
  transferringTo: state.role._tag === "Leader" ? state.role.transfer?.to : undefined,
  electionTimeoutMsMin: state.settings.electionTimeoutMsMin,
  electionTimeoutMsMax: state.settings.electionTimeoutMsMax,
  electionGraceMs: state.graceMs
})

/**
 * The kinds of work of a state machine: applying entries, answering a query, or copying the state.
 */
export type Work = "Apply" | "Query" | "Copy"

/**
 * The work at which the state machine has stalled.
 *
 * @category models
 * @since 0.1.0
 */
export interface Stall {
  readonly work: Work
  /**
   * `from` and `to` are the range of entries that is being applied. For a query or a copy, both are
   * the index of the last applied entry.
   */
  readonly from: LogIndex
  readonly to: LogIndex
  /** The duration of the work so far, in milliseconds. */
  readonly ms: number
}
