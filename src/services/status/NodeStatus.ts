/** The status of a node, as programs see it. */
import * as Configuration from "../../domain/Configuration.ts"
import * as DiskWaits from "../../domain/DiskWaits.ts"
import type { LogIndex, Term } from "../../domain/Entry.ts"
import * as Levels from "../../domain/Levels.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import * as NodeState from "../../domain/NodeState.ts"
import { hasForgotten, type Progress } from "../../domain/Progress.ts"
import type { Role } from "../../domain/Role.ts"
import type { Snapshot } from "../../domain/Snapshot.ts"
import type { Contact } from "../Transport.ts"
import type { Gap } from "./LeaderlessClock.ts"
import type { Limit } from "./Limit.ts"
import type { MachineStatus } from "./MachineStatus.ts"
import type { OwnMachine } from "./OwnMachine.ts"
import type { StateComparison } from "./StateComparison.ts"
import type { UnfitState } from "./UnfitState.ts"
import type { VersionStatus } from "./VersionStatus.ts"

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
export interface Status {
  readonly id: NodeId
  readonly clusterId: string
  readonly role: Role["_tag"]
  readonly term: Term
  readonly leaderId: NodeId | undefined
  /** The time without a known leader; `undefined` while there is one. */
  readonly leaderless: Gap | undefined
  readonly commitIndex: LogIndex
  readonly lastApplied: LogIndex
  /** The last entry before the log. The snapshot covers it and all earlier ones. */
  readonly prevLogIndex: LogIndex
  readonly lastLogIndex: LogIndex
  /**
   * True after `titan recover`, until the server has saved the recovered state. It takes no
   * requests before that.
   */
  readonly isRecovering?: boolean
  /** The latest snapshot on this server's disk; index 0 stands for no snapshot. */
  readonly snapshot: Snapshot
  /** The configuration in force, whether it is committed or not. */
  readonly configuration: Configuration.Configuration
  /** The log index of the configuration; 0 for the one that the cluster began with. */
  readonly configurationIndex: LogIndex
  readonly isConfigurationCommitted: boolean
  /** The feature level in force, whether it is committed or not. */
  readonly level?: number
  /** The feature levels that this server and the members it is connected to support. */
  readonly supportedLevels?: ReadonlyMap<NodeId, number>
  /** Titan's level, if a user's machine runs alone. `level` is then the machine's own. */
  readonly titanLevel?: number
  /** Like `supportedLevels`, for `titanLevel`. */
  readonly supportedTitanLevels?: ReadonlyMap<NodeId, number>
  /** This server's setting `leaderPriority`, unless it is 0. */
  readonly leaderPriority?: number
  /** The members whose setting `holdUpgrades` is in effect, if there are any. */
  readonly upgradesHeldBy?: ReadonlyArray<NodeId>
  /** On a leader: the progress of every other member, including one that is being removed. */
  readonly followers: ReadonlyArray<FollowerStatus>
  /**
   * On a leader: the servers that help no majority, because entries have waited `ms` for them. It
   * may name the leader itself, and is absent if all servers store entries.
   */
  readonly notStoring?: ReadonlyArray<{ readonly id: NodeId; readonly ms: number }>
  /** The milliseconds for which a write to this server's log has hung, if one does. */
  readonly diskHungMs?: number | undefined
  /** On a leader: the target of a leadership transfer. */
  readonly transferringTo: NodeId | undefined
  /**
   * If "full", a leader refuses writes that add data. Without `hasDiskReserve` it refuses all
   * writes, and any server stops storing entries once its current log file is full.
   */
  readonly disk: "ok" | "full"
  /** The bytes that the next snapshot is expected to share with the latest, if there are any. */
  readonly sharedBytes?: number
  /** Present while a full disk still has room for the log, so that deletes work. */
  readonly hasDiskReserve?: true
  /**
   * The work at which the state machine has stalled, if it has. The server then applies no entries
   * and answers no queries.
   */
  readonly stalled?: Stall | undefined
  /**
   * The milliseconds for which the leader has committed nothing although entries wait. Present from
   * 5 seconds on, or from 10 of the longest election timeouts if that is longer.
   */
  readonly commitStalledMs?: number
  /**
   * Present after a start or an outage, until the server has applied the cluster's log. `entries`
   * counts those that it knows to be left.
   */
  readonly catchingUp?: { readonly entries: number }
  /**
   * The number of sessions that this server has refused since it started, because all were in use.
   */
  readonly sessionsRefused?: number
  /**
   * The commands that this server has answered since it started, and the sum of their times from
   * the call to the result, in seconds.
   */
  readonly answered?: { readonly commands: number; readonly seconds: number }
  /** Snapshots that are being sent to followers, and the one that is being received. */
  readonly sending: ReadonlyArray<Sending>
  readonly receiving: Receiving | undefined
  /** This server's connections to the other members. */
  readonly peers: ReadonlyArray<Contact>
  /** The range of the election timeout, in milliseconds. */
  readonly electionTimeoutMsMin: number
  readonly electionTimeoutMsMax: number
  /** The milliseconds that the server adds to it at present, because it has observed delays. */
  readonly electionGraceMs?: number
  /** The wall clock of this machine, in milliseconds since 1970. */
  readonly timeMs: number
  /** True if the node accepts no more work, because its disk failed or it is closing. */
  readonly isStopped: boolean
  /** The id of the latest of the server's recent events. */
  readonly lastEvent?: string
  /** Counts of recent events, each within its window (`Problems.windowMinutes`). */
  readonly recent?: Readonly<Record<string, number>>
  /** The states of your own machines that did not fit their schemas when they were last checked. */
  readonly unfitStates?: ReadonlyArray<UnfitState> | undefined
  /** Your own state machines, with their versions and sizes. */
  readonly ownMachines?: ReadonlyArray<OwnMachine>
  /** The versions of your own machines, if the program has a later one than the first. */
  readonly machineVersions?: ReadonlyArray<VersionStatus>
  /** Present while the log is full, and the snapshot that would shorten it has failed. */
  readonly isLogStuck?: true
  /** The automatic backups of this server, if it saves any. */
  readonly backups?: Backups
  /** This server's uploads, if it has an archive. A limited token doesn't see `location`. */
  readonly archive?: Omit<Archiving, "location"> & { readonly location?: string }
  /** The voters whose memory has no room for growth, if there are any. */
  readonly withoutMemory?: ReadonlyArray<NodeId>
  /** The limits of this server, and how much of each is in use. */
  readonly limits?: ReadonlyArray<Limit>
  /** The id of the cluster's present timeline (`StateMachine.Timelines`), if there is one. */
  readonly timeline?: string | undefined
  /** The ends of the members' disk ids, by which clients know a cluster and its survivors. */
  readonly diskMarks?: ReadonlyArray<string>
  /** The certificates with which this server works, if it uses TLS. */
  readonly certificates?: ReadonlyArray<Certificate> | undefined
  /** The state machines beside the store that report their status, such as SQL databases. */
  readonly machines?: ReadonlyArray<MachineStatus> | undefined
  /** The latest comparison of this server's state with those of the others, since its start. */
  readonly comparison?: StateComparison | undefined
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
 * The state of a server's automatic backups.
 *
 * @category models
 * @since 0.2.0
 */
export interface Backups {
  readonly everyMs: number
  /** The age of the latest backup, or the uptime of a server without a backup. */
  readonly ageMs: number
  readonly sizeBytes?: number
  /** The number of failures since the last success. */
  readonly failures: number
  /** The cause of the latest of these failures. */
  readonly problem?: string
}

/**
 * The state of a server's uploads to the archive.
 *
 * @category models
 * @since 0.3.0
 */
export interface Archiving {
  /** The directory or URL of the archive. */
  readonly location: string
  /** How far back this server lets the archive reach. The shortest of all servers decides. */
  readonly keepMs?: number
  /** The latest revision that the archive can restore, as far as this server knows. */
  readonly index?: number
  /**
   * How long the oldest committed entry that the archive can't restore has waited. A follower
   * leaves out two minutes, in which its leader should upload.
   */
  readonly lagMs: number
  /** The number of failures since the last success. */
  readonly failures: number
  /** The cause of the latest of these failures. */
  readonly problem?: string
  /** The time since this server began its latest successful list of the archive. */
  readonly listAgeMs?: number
  /** The latest snapshot that this server sees in the archive, and for how long it has known it. */
  readonly snapshot?: { readonly index: number; readonly timeMs: number; readonly knownMs: number }
  /** The time since it began a new history, because its log doesn't continue the old one. */
  readonly forkAgeMs?: number
  /** The latest entries that this server has found missing, and could not upload any more. */
  readonly gap?: { readonly afterIndex: number; readonly ageMs: number }
}

/** The fields that the core doesn't know. */
type Around =
  | "supportedLevels"
  | "disk"
  | "diskHungMs"
  | "stalled"
  | "commitStalledMs"
  | "catchingUp"
  | "sessionsRefused"
  | "answered"
  | "lastEvent"
  | "sending"
  | "receiving"
  | "leaderless"
  | "peers"
  | "timeMs"
  | "isStopped"
  | "recent"
  | "backups"
  | "archive"
  | "limits"
  | "withoutMemory"
  | "timeline"
  | "diskMarks"
  | "certificates"
  | "machines"
  | "comparison"
  | "unfitStates"
  | "machineVersions"
  | "ownMachines"
  | "isLogStuck"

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
  /** True if it has forgotten entries that it had acknowledged, and must be replaced. */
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
): Omit<Status, Around> => ({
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

/** `Copy` is copying the state for a snapshot. */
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
   * The range of entries that is being applied. For other work, both are the last applied entry.
   */
  readonly from: LogIndex
  readonly to: LogIndex
  /** The duration of the work so far, in milliseconds. */
  readonly ms: number
}

/** The progress of an incoming snapshot. */
export interface Receiving {
  readonly from: NodeId
  readonly index: LogIndex
  readonly offset: number
  readonly sizeBytes: number
}

/** The progress of an outgoing snapshot. */
export interface Sending {
  readonly to: NodeId
  readonly index: LogIndex
  /** The number of bytes that the follower has. */
  readonly offset: number
  readonly sizeBytes: number
}
