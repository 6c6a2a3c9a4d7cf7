/**
 * The Raft algorithm as a pure function: `step(state, event, nowMs)` is the only way a server
 * changes. For a message it first applies the term rule of the paper's Figure 2 ("Rules for
 * Servers"). Each event and each message then has one handler.
 *
 * This file collects all changes that a step makes to the term, the vote and the log into one
 * `Persist` command. Some messages, such as a vote, may leave only once that write is durable. The
 * handlers send those with `Turn.sendAfterSync`, and they wait in the command's `then` field.
 *
 * Comments in this folder cite Titan's rules by names such as "V4" or "L6". The table "The rules"
 * in `docs/PROOF.md` has them all. "The paper" is "In Search of an Understandable Consensus
 * Algorithm", and "the thesis" is Diego Ongaro's "Consensus: Bridging Theory and Practice".
 *
 * @since 0.1.0
 */

// Start reading here: this file calls all other files of the core.
import * as AdaptiveTimeouts from "./AdaptiveTimeouts.ts"
import * as AddressChange from "./AddressChange.ts"
import * as Bootstrap from "./Bootstrap.ts"
import { type Command, isEmptyWrite, type Write } from "./Command.ts"
import * as Compaction from "./Compaction.ts"
import * as Configuration from "./Configuration.ts"
import * as DiskWaits from "./DiskWaits.ts"
import * as Divergence from "./Divergence.ts"
import * as Election from "./Election.ts"
import type { Entry, LogIndex } from "./Entry.ts"
import type { Event } from "./Event.ts"
import * as FollowerReads from "./FollowerReads.ts"
import { broken } from "./Invariants.ts"
import * as LevelChange from "./LevelChange.ts"
import * as Log from "./Log.ts"
import * as Membership from "./Membership.ts"
import type { Message } from "./Message.ts"
import * as NewServer from "./NewServer.ts"
import type { NodeId } from "./NodeId.ts"
import {
  committedConfiguration,
  hasDiverged,
  isBeginning,
  isBelievable,
  isLeader,
  knownLeader,
  type NodeState
} from "./NodeState.ts"
import * as Pipeline from "./Pipeline.ts"
import * as Proposing from "./Proposing.ts"
import * as ReadIndex from "./ReadIndex.ts"
import * as ReadTargets from "./ReadTargets.ts"
import * as Replication from "./Replication.ts"
import { adoptTerm, becomeFollower, followLeader } from "./RoleChange.ts"
import * as Transfer from "./Transfer.ts"
import * as Turn from "./Turn.ts"

export type { Command, HardState } from "./Command.ts"
export type { Entry } from "./Entry.ts"
export type { Event } from "./Event.ts"
export type { Message } from "./Message.ts"
export type { NodeState } from "./NodeState.ts"
export { initial, restart } from "./Start.ts"

/**
 * The next state of a server, and the commands that its driver must carry out, in order.
 *
 * @category models
 * @since 0.1.0
 */
export interface Stepped {
  readonly state: NodeState
  readonly commands: ReadonlyArray<Command>
}

/**
 * Returns the entries `from`..`to` (inclusive) of a server's log. Throws a `RangeError` if the log
 * lacks one of them. The log also has uncommitted entries, so treat an entry as committed only once
 * an `Apply` command has covered its index.
 *
 * **Example** (List the entries that a step has committed)
 *
 * ```ts
 * import { entries, type Stepped } from "titan-raft/Step"
 *
 * const committed = ({ commands, state }: Stepped) =>
 *   commands.flatMap((command) => command._tag === "Apply" ? entries(state, command) : [])
 * ```
 *
 * @category getters
 * @since 0.6.0
 */
export const entries = (
  { log }: NodeState,
  range: { readonly from: LogIndex; readonly to: LogIndex }
): ReadonlyArray<Entry> => {
  const first = Log.firstIndex(log)
  if (range.from >= first && range.to <= log.lastIndex) return Log.slice(log, range)
  throw new RangeError(`the log has the entries ${first} to ${log.lastIndex}, not ${range.from} to ${range.to}`)
}

/**
 * Returns when the next `Ticked` event is due, in the same monotonic milliseconds as `nowMs`.
 *
 * **Example** (See how a server reacts to silence, without waiting)
 *
 * ```ts
 * import { nextDeadlineMs, type NodeState, step } from "titan-raft/Step"
 *
 * const inSilence = (state: NodeState) => step(state, { _tag: "Ticked" }, nextDeadlineMs(state)).commands
 * ```
 *
 * @category getters
 * @since 0.1.0
 */
export const nextDeadlineMs = (state: NodeState): number =>
  isLeader(state)
    ? Math.min(state.deadlineMs, state.role.announceMs, ReadTargets.deadlineMs(state))
    : AdaptiveTimeouts.electionDeadlineMs(state)

/**
 * Returns the next state of a server after `event`, which it handles at monotonic time `nowMs`, and
 * the commands for the driver. This is a pure function: it uses no clock, no randomness, no input
 * and no output.
 *
 * **When to use**
 *
 * Use it in your own driver, as `examples/pure-core.ts` does, or to observe or change every step of
 * a node, through `RaftNode.Core`.
 *
 * **Gotchas**
 *
 * The driver must carry out the commands in order. Messages in the `then` of a `Persist` may leave
 * only after that write and all earlier writes are durable. Also deliver the messages that a server
 * sends to itself, because that is how it counts its own vote and its own copy of an entry.
 *
 * **Example** (Print every change of role)
 *
 * ```ts
 * import { Layer } from "effect"
 * import { RaftNode } from "titan-raft"
 * import { step } from "titan-raft/Step"
 *
 * const Watched = Layer.succeed(RaftNode.Core)((before, event, nowMs) => {
 *   const stepped = step(before, event, nowMs)
 *   for (const command of stepped.commands) {
 *     if (command._tag === "AnnounceRole") console.log(`${before.id} is ${command.role} in term ${command.term}`)
 *   }
 *   return stepped
 * })
 * ```
 *
 * @category running
 * @since 0.1.0
 */
export const step = (before: NodeState, event: Event, nowMs: number): Stepped => {
  const turn = Turn.make(nowMs)
  const state = FollowerReads.refuseOutdated(before, dispatch(before, event, turn), turn)
  const prepared = LevelChange.follow(Bootstrap.prepare(state, turn), turn)
  return { state: DiskWaits.follow(before, prepared, nowMs), commands: collectCommands(before, prepared, turn) }
}

type EventOf<Tag extends Event["_tag"]> = Extract<Event, { readonly _tag: Tag }>

const dispatch = (state: NodeState, event: Event, turn: Turn.Turn): NodeState => {
  switch (event._tag) {
    case "Ticked":
      return onTicked(state, turn)
    case "GraceChanged":
      return { ...state, graceMs: event.graceMs }
    case "AwaitBeginning":
      return NewServer.onAwaitBeginning(state)
    case "Begins":
      return NewServer.onBegins(state, event.configuration, turn)
    case "DiskStalled":
      return isLeader(state) ? Replication.onDiskStalled(state, turn) : state
    case "ApplyStalled":
      return isLeader(state) ? Transfer.onApplyStalled(state, turn) : Election.onApplyStalled(state, turn)
    case "Received":
      return onReceived(state, event, turn)
    case "Applied":
      return Compaction.onApplied(state, event.index, event.logTimeMs, turn)
    case "SnapshotTaken":
      return Compaction.onSnapshotTaken(state, event.snapshot, turn)
    case "Compared":
      return Divergence.onCompared(state, event, turn)
    case "TrimLog":
      return Compaction.trimLog(state, event.tailBytesMax, turn)
    case "SnapshotFailed":
      return onSnapshotFailed(event.isUnwritable === true ? Bootstrap.onUnwritable(state) : state, turn)
    case "SnapshotSent":
      return isLeader(state) ? Compaction.onSnapshotSent(state, event.peer) : state
    case "SnapshotPieceReceived":
    case "SnapshotReceived":
      return onInstallSnapshot(state, event, turn)
    case "PeerLost":
      return isLeader(state) ? Replication.onPeerLost(state, event.peer) : Election.onPeerLost(state, event.peer)
    case "Propose":
      if (hasDiverged(state)) return Divergence.refuse(state, event.proposals.map(({ requestId }) => requestId), turn)
      return Proposing.onPropose(state, event.proposals, turn)
    case "OpenSession":
      if (hasDiverged(state)) return Divergence.refuse(state, [event.requestId], turn)
      return Proposing.onOpenSession(state, event.requestId, turn, event.owner)
    case "Reconfigure":
      return Membership.onReconfigure(state, event.requestId, event.changes, turn)
    case "Moved":
      return isLeader(state) ? Membership.onMoved(state, event.addresses, turn) : state
    case "TroublesReported":
      return isLeader(state) ? { ...state, role: { ...state.role, troubles: event.troubles } } : state
    case "RaiseLevel":
      return LevelChange.onRaise(state, event.announced, turn)
    case "TransferLeadership":
      return Transfer.onTransferLeadership(state, event.requestId, event.to, turn)
    case "Read":
      return onRead(state, event, turn)
    default:
      return event satisfies never
  }
}

const onRead = (state: NodeState, { by, requestIds }: EventOf<"Read">, turn: Turn.Turn): NodeState => {
  if (hasDiverged(state)) return Divergence.refuse(state, requestIds, turn)
  switch (by) {
    case "Round":
      return ReadIndex.onRead(state, requestIds, turn)
    case "Lease":
      return ReadIndex.onLeaseRead(state, requestIds, turn)
    case "Leader":
      return FollowerReads.onRead(state, requestIds, turn)
    default:
      return by satisfies never
  }
}

/**
 * Handles a snapshot that could not be written. The leader of a new cluster can take no requests
 * until it has written its first snapshot (`Bootstrap.ts`). It therefore steps down if another
 * voter could lead, because that voter's disk may have room.
 */
const onSnapshotFailed = (state: NodeState, turn: Turn.Turn): NodeState => {
  const failed = Compaction.onSnapshotFailed(state, turn)
  return isLeader(failed) && isBeginning(failed) ? Transfer.onApplyStalled(failed, turn) : failed
}

/**
 * Handles a snapshot that arrives from a leader (InstallSnapshot, Figure 13), as reported by the
 * driver. Its term is checked as for any other message. If the sender is this server itself, the
 * snapshot is the initial one that it has prepared for a new cluster (`Bootstrap.ts`).
 */
const onInstallSnapshot = (
  state: NodeState,
  event: EventOf<"SnapshotPieceReceived" | "SnapshotReceived">,
  turn: Turn.Turn
): NodeState => {
  const { from, term } = event
  if (from === state.id && event._tag === "SnapshotReceived") return Bootstrap.onPrepared(state, event.snapshot, turn)
  if (term < state.term || !isBelievable(state, term)) {
    return event._tag === "SnapshotReceived" ? Compaction.discard(state, event.snapshot, turn) : state
  }
  if (isLeader(state) && term === state.term) {
    throw broken("Election Safety", `${from} and ${state.id} both lead term ${term}`)
  }
  const current = term > state.term ? adoptTerm(state, term, from, turn) : state
  // The driver verifies a complete snapshot before it reports it, which takes time. The leader may
  // have failed meanwhile, so only the arrival of a piece counts as hearing from it.
  return event._tag === "SnapshotReceived"
    ? Compaction.onSnapshotReceived(becomeFollower(current, from, turn), from, event.snapshot, turn)
    : followLeader(current, from, turn)
}

const onTicked = (state: NodeState, turn: Turn.Turn): NodeState => {
  if (turn.nowMs < nextDeadlineMs(state)) return state
  if (!isLeader(state)) return Election.onElectionTimeout(state, turn)
  return turn.nowMs < state.deadlineMs
    ? Pipeline.sendHeartbeats(state, turn)
    : Replication.onHeartbeatDue(state, turn)
}

/**
 * Returns true for a response that must be ignored because it comes from a non-member, to which
 * this server sends no such requests. Never returns true for a request, because requests from
 * unknown servers are answered (rule V4).
 */
const isForeignAnswer = (state: NodeState, from: NodeId, message: Message): boolean => {
  switch (message._tag) {
    case "RequestVoteResponse":
    case "RequestPreVoteResponse":
      return !Configuration.isMember(state.configuration.latest, from)
    case "RequestReadIndexResponse":
      // The sender may not be a member: a leader answers until its own removal is committed, and a
      // new server asks before it knows any member.
      return from !== knownLeader(state) && !Configuration.isMember(state.configuration.latest, from)
    case "AppendEntriesResponse":
      // Accept the answer of a removed server to which the leader still sends, because that server
      // has yet to acknowledge the entry that removes it.
      return !Configuration.isMember(state.configuration.latest, from)
        && !(isLeader(state) && state.role.progress.has(from))
    case "RequestVote":
    case "RequestPreVote":
    case "AppendEntries":
    case "RequestReadIndex":
    case "TimeoutNow":
      return false
    default:
      return message satisfies never
  }
}

/**
 * "If RPC request or response contains term T > currentTerm: set currentTerm = T, convert to
 * follower" (Figure 2). Pre-vote and leader stickiness are exceptions to this rule. `onStale`
 * handles messages of an older term.
 */
const onReceived = (state: NodeState, event: EventOf<"Received">, turn: Turn.Turn): NodeState => {
  const { from, message } = event
  if (!isBelievable(state, message.term) || isForeignAnswer(state, from, message)) return state
  if (message.term > state.term) {
    if (message._tag === "RequestPreVote") return Election.onRequestPreVote(state, from, message, turn)
    if (message._tag === "RequestPreVoteResponse" && message.voteGranted) {
      return Election.onRequestPreVoteResponse(state, from, message, turn)
    }
    const isUnwanted = message._tag === "RequestVote" && !message.isTransfer
    if (isUnwanted && Election.believesInLeader(state, turn.nowMs)) return state
    // Only the leader of a term sends these messages. Recording the leader now lets refused clients
    // learn at once where to go.
    const isLeaders = message._tag === "AppendEntries" || message._tag === "TimeoutNow"
    const leaderId = isLeaders ? from : undefined
    return onCurrent(adoptTerm(state, message.term, leaderId, turn), event, turn)
  }
  return message.term < state.term ? onStale(state, from, message, turn) : onCurrent(state, event, turn)
}

const onCurrent = (state: NodeState, event: EventOf<"Received">, turn: Turn.Turn): NodeState => {
  const { from, message } = event
  switch (message._tag) {
    case "RequestVote":
      return Election.onRequestVote(state, from, message, turn)
    case "RequestVoteResponse":
      return Election.onRequestVoteResponse(state, from, message, turn)
    case "RequestPreVote":
      return Election.onRequestPreVote(state, from, message, turn)
    case "RequestPreVoteResponse":
      return Election.onRequestPreVoteResponse(state, from, message, turn)
    case "AppendEntries":
      return Replication.onAppendEntries(state, from, message, event.unreadableIndex, turn)
    case "AppendEntriesResponse":
      return isLeader(state) ? Replication.onAppendEntriesResponse(state, from, message, turn) : state
    case "RequestReadIndex":
      return FollowerReads.onRequestReadIndex(state, from, message, turn)
    case "RequestReadIndexResponse":
      return FollowerReads.onRequestReadIndexResponse(state, from, message, turn)
    case "TimeoutNow":
      return Transfer.onTimeoutNow(state, turn)
    default:
      return message satisfies never
  }
}

/**
 * Handles a message of an older term. Answers a request with the current term, so that its sender
 * steps down. Ignores responses and `TimeoutNow`.
 */
const onStale = (state: NodeState, from: NodeId, message: Message, turn: Turn.Turn): NodeState => {
  switch (message._tag) {
    case "RequestVote":
      Turn.send(turn, from, { _tag: "RequestVoteResponse", term: state.term, voteGranted: false })
      return state
    case "RequestPreVote":
      return Election.onRequestPreVote(state, from, message, turn)
    case "AppendEntries":
      // Answer with `Stale` and round 0, instead of echoing the request's round. The sender may be
      // the leader of this server's term by now, and must not count the answer as contact.
      Turn.send(turn, from, { _tag: "AppendEntriesResponse", term: state.term, round: 0, result: { _tag: "Stale" } })
      return state
    case "RequestReadIndex":
      return FollowerReads.onRequestReadIndex(state, from, message, turn)
    case "RequestVoteResponse":
    case "RequestPreVoteResponse":
    case "AppendEntriesResponse":
    case "RequestReadIndexResponse":
    case "TimeoutNow":
      return state
    default:
      return message satisfies never
  }
}

const collectCommands = (before: NodeState, after: NodeState, turn: Turn.Turn): ReadonlyArray<Command> => {
  const { commands } = turn
  const votes = before.term === after.term && before.votedFor === after.votedFor
    ? undefined
    : { term: after.term, votedFor: after.votedFor }
  const write: Write = { hardState: votes, install: turn.install, entries: turn.appended }
  if (!isEmptyWrite(write) || turn.afterSync.length > 0) {
    // Put the `Persist` after the leading `Accept` and `Send` commands. The driver must know which
    // request an entry belongs to before the entry can reach the disk. Sending first lets the
    // followers write to their disks in parallel with this server.
    const next = commands.findIndex(({ _tag }) => _tag !== "Accept" && _tag !== "Send")
    const at = next === -1 ? commands.length : next
    commands.splice(at, 0, { _tag: "Persist", write, then: turn.afterSync })
  }
  if (turn.install !== undefined) commands.push({ _tag: "Restore", last: turn.install.snapshot.last })
  else if (after.commitIndex > before.commitIndex) {
    commands.push({ _tag: "Apply", from: before.commitIndex + 1, to: after.commitIndex })
  }
  const { latest, latestIndex } = after.configuration
  if (latest !== before.configuration.latest) {
    const committed = committedConfiguration(after).configuration
    const wasMember = Configuration.isMember(before.configuration.latest, before.id)
    const stayed = AddressChange.membersThroughout(before.configuration, after.configuration)
    commands.push({
      _tag: "AnnounceConfiguration",
      configuration: latest,
      index: latestIndex,
      committed,
      wasMember,
      stayed
    })
  }
  if (
    before.role._tag !== after.role._tag || before.term !== after.term || knownLeader(before) !== knownLeader(after)
  ) {
    commands.push({ _tag: "AnnounceRole", role: after.role._tag, term: after.term, leaderId: knownLeader(after) })
  }
  return commands
}
