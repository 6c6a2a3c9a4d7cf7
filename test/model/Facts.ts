/**
 * Facts about servers and messages that the search needs, as plain numbers.
 */
import { isSnapshotWanted } from "../../src/domain/Compaction.ts"
import type { Entry, LogIndex } from "../../src/domain/Entry.ts"
import * as Log from "../../src/domain/Log.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import { isBeginning, isLeader, knownLeader, type NodeState } from "../../src/domain/NodeState.ts"
import type { Progress } from "../../src/domain/Progress.ts"
import type { Snapshot } from "../../src/domain/Snapshot.ts"
import {
  type Along,
  alongOf,
  type Code,
  codeOf as codeOfConfiguration,
  isVoter,
  latestOf,
  unknown
} from "./Configurations.ts"
import { configurationsOf, contentBefore, groupMax, logOf, needsRepair } from "./Disk.ts"
import { joined, lastOf, lengthOf, type LogCode } from "./LogCode.ts"
import { numberOf } from "./numbering.ts"
import { nowMs, type Packet, type Server, writesOf } from "./Server.ts"

export const roles = ["Down", "Follower", "PreCandidate", "Candidate", "Leader"] as const
export const down = 0
export const leading = roles.indexOf("Leader")

export interface ServerFacts {
  readonly server: Server
  readonly node: number
  readonly role: number
  readonly term: number
  /** The log from its first entry on, including compacted entries. */
  readonly log: LogCode
  readonly logLength: number
  readonly commitIndex: number
  readonly jobs: number
  /** The number of the oldest jobs that the disk may take at once. */
  readonly groupMax: number
  readonly hasLease: boolean
  readonly diskTerm: number
  /** The server's number plus 1, or 0 for none. */
  readonly diskVote: number
  readonly disk: LogCode
  /** The lowest term in which the server can still act, even after a crash. */
  readonly lowestTerm: number
  /** The contents of its snapshots, in memory and on disk, and of its state machine. */
  readonly snapshot: LogCode
  readonly diskSnapshot: LogCode
  readonly applied: LogCode
  /**
   * True if each snapshot ends with the entry that it names, and the state machine holds
   * `lastApplied` entries.
   */
  readonly isWellNamed: boolean
  /** True if a crash came between the installation of a snapshot and the new log. */
  readonly needsRepair: boolean
  /** True if the server waits to be added, and its disk has no snapshot yet. */
  readonly isEmpty: boolean
  readonly isTakingSnapshot: boolean
  /** True for a new cluster whose log has not begun (`Clock.ts`). */
  readonly isBeginning: boolean
  /** The configurations along its log, and along the log on its disk. */
  readonly along: Along
  readonly diskAlong: Along
  /** The configuration in force at the end of its log. */
  readonly configuration: Code
  /** True for a leader that is no longer a voter. */
  readonly isRetiring: boolean
  readonly isHandingOver: boolean
  /** True for a follower that knows its leader, and can therefore ask it for a read index. */
  readonly canAsk: boolean
  readonly isAsking: boolean
  /** The peers that it sends a snapshot to, and those of them that also get entries. */
  readonly receivers: ReadonlyArray<number>
  readonly restoring: ReadonlyArray<number>
}

/** The role, at the term of the message, in which a server can still use the answer. */
type Awaited = "any" | "none" | "candidate" | "pre-candidate" | "leader" | "asker" | "successor" | "itself"

/**
 * Something else that may have happened by the time the message arrives: a lease has ended, a
 * question is overdue, or only one piece arrives. With "preference", the message makes a leader
 * step down, and the order of the voters decides which successor it prefers.
 */
type Late = "lease" | "question" | "piece" | "preference" | "nothing"

export interface PacketFacts {
  readonly packet: Packet
  readonly from: number
  readonly to: number
  readonly term: number
  readonly late: Late
  readonly awaitedBy: Awaited
}

const awaitedBy = (message: Packet["message"]): Awaited => {
  switch (message._tag) {
    case "RequestVoteResponse":
      return "candidate"
    case "RequestPreVoteResponse":
      return message.voteGranted ? "none" : "pre-candidate"
    case "AppendEntriesResponse":
      return message.result._tag === "Stale" ? "none" : "leader"
    case "RequestReadIndexResponse":
      return "asker"
    case "TimeoutNow":
      return "successor"
    case "RequestVote":
    case "RequestPreVote":
    case "AppendEntries":
    case "RequestReadIndex":
    case "InstallSnapshot":
      return "any"
    default:
      return message satisfies never
  }
}

const lateOf = ({ _tag }: Packet["message"]): Late =>
  _tag === "RequestVote" || _tag === "RequestPreVote"
    ? "lease"
    : _tag === "AppendEntries"
    ? "question"
    : _tag === "InstallSnapshot"
    ? "piece"
    : _tag === "AppendEntriesResponse"
    ? "preference"
    : "nothing"

export const factsOfPacket = (packet: Packet): PacketFacts => {
  const { from, message, to } = packet
  return {
    packet,
    from: numberOf(from),
    to: numberOf(to),
    term: message.term,
    // A server prepares its own snapshot in one piece, and forgets it in a crash.
    late: from === to ? "nothing" : lateOf(message),
    awaitedBy: from === to ? "itself" : awaitedBy(message)
  }
}

const termsAfter = ({ lastIndex, prev, terms }: Log.Log) =>
  Array.from({ length: lastIndex - prev.index }, (_, i) => ({
    term: terms.findLast((run) => run.index <= prev.index + 1 + i)?.term ?? 0
  }))

const codeOf = (state: NodeState, lost: LogCode): LogCode =>
  joined(contentBefore(state.log.prev, state.snapshot, lost), state.log.prev, termsAfter(state.log))

const isNamed = ({ last, sizeBytes }: Snapshot): boolean => {
  const { index, term } = lastOf(sizeBytes)
  return last.index === index && last.term === term
}

const peersWhere = (
  state: NodeState | undefined,
  is: (known: Progress, id: NodeId) => boolean
): ReadonlyArray<number> =>
  state === undefined || !isLeader(state)
    ? []
    : [...state.role.progress].flatMap(([id, known]) => is(known, id) ? [numberOf(id)] : [])

const entriesOf = ({ log }: NodeState): ReadonlyArray<Entry> =>
  Log.slice(log, { from: Log.firstIndex(log), to: log.lastIndex })

/**
 * Returns the configurations along the log. The first one is checked when the log gets a new
 * beginning.
 */
export const alongLog = (state: NodeState): Along =>
  alongOf(codeOfConfiguration(state.configuration.along[0].configuration), state.log.prev.index, entriesOf(state))

export const factsOf = (server: Server): ServerFacts => {
  const { applied, disk, jobs, state } = server
  const { hardState: { term: diskTerm, votedFor }, lost, snapshot } = disk
  const term = state?.term ?? diskTerm
  const lastApplied: LogIndex = state?.lastApplied ?? 0
  const diskAlong = configurationsOf(disk)
  const along = state === undefined ? diskAlong : alongLog(state)
  const configuration = latestOf(along).code
  const isLeading = state !== undefined && isLeader(state)
  return {
    server,
    node: numberOf(server.id),
    role: state === undefined ? down : roles.indexOf(state.role._tag),
    term,
    log: state === undefined ? 0 : codeOf(state, lost),
    logLength: state?.log.lastIndex ?? 0,
    commitIndex: state?.commitIndex ?? 0,
    jobs: jobs.length,
    groupMax: groupMax(writesOf(jobs)),
    hasLease: state !== undefined && state.leaseUntilMs > nowMs,
    diskTerm,
    diskVote: votedFor === undefined ? 0 : numberOf(votedFor) + 1,
    disk: logOf(disk),
    lowestTerm: Math.min(term, diskTerm),
    snapshot: state?.snapshot.sizeBytes ?? 0,
    diskSnapshot: snapshot.sizeBytes,
    applied,
    isWellNamed: isNamed(snapshot) && (state === undefined || isNamed(state.snapshot))
      && lengthOf(applied) === lastApplied,
    needsRepair: needsRepair(disk),
    isEmpty: latestOf(diskAlong).code === unknown,
    isTakingSnapshot: state?.isTakingSnapshot ?? false,
    isBeginning: state !== undefined && isBeginning(state),
    along,
    diskAlong,
    configuration,
    isRetiring: isLeading && !isVoter(configuration, numberOf(server.id)),
    isHandingOver: isLeading && state.role.transfer !== undefined,
    canAsk: state?.role._tag === "Follower" && knownLeader(state) !== undefined,
    isAsking: (state?.askedReads.asked.length ?? 0) > 0,
    receivers: peersWhere(state, (_, id) => state !== undefined && isSnapshotWanted(state, id)),
    restoring: peersWhere(state, (known) => known.needsState)
  }
}
