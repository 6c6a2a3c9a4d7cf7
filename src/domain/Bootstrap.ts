/**
 * Before a cluster takes its first request, its log skips ahead to an index S that no other cluster
 * has used (`Numbering.ts`). This is called *moving* the log. It happens in a new cluster, and in
 * one that `titan recover` has made. A snapshot that ends at S replaces the entries so far. "To
 * begin the log" means to make this move.
 *
 * ## New clusters
 *
 * ```
 *   index      1       2              S            S+1     S+2         S = t × indicesPerTerm
 *   a leader   noop(t) noop(u)                                         elected in term u; its no-op is committed
 *              ·       ·       ·   ·  snapshot(t)  noop(u) command …   the state is the initial one
 *   others     noop(t) noop(u)                                         get the snapshot, as any follower that lags behind
 * ```
 *
 * A log is *blank* as long as it holds only no-ops, and has *begun* once it continues from S. If
 * servers crash meanwhile, several leaders may begin the log, one after the other. These rules make
 * that safe:
 *
 * 1. A leader with a blank log accepts no commands. It begins the log once its own no-op is
 *    committed.
 * 2. S follows from the term of the first no-op, not from the leader's term.
 * 3. A server whose log has begun denies its vote to a candidate with a blank log. A server with a
 *    blank log grants its vote to any candidate whose log has begun (`Election.ts`).
 *
 * **All leaders begin at the same S.** Up to the first beginning, the servers run ordinary Raft,
 * and the first no-op is committed. A later leader with a blank log got its votes from blank logs
 * only. At least one of those voters held the committed no-ops, so the leader holds them too.
 *
 * **No command is lost.** The logs that have begun behave like ordinary Raft logs that start at S
 * instead of 0, and a blank log counts as an empty one among them. A majority that holds a command
 * therefore elects no server without it.
 *
 * **Every majority can elect a leader and go on.** If all logs of the majority are blank, the
 * election is that of ordinary Raft. Otherwise the server with the most up-to-date log that has
 * begun gets every vote. A leader with a blank log may have been elected before that. Followers
 * whose logs have begun then count as holding its no-ops (`boundMatchIndex`), so that it can commit
 * them and begin its log too.
 *
 * Some servers never move a log themselves, such as those with `Numbering.countingFromOne`. They
 * can still follow a leader that has moved its log, which looks like a compacted log to them. If
 * such a server leads first, it accepts commands at once, and the cluster's indices count from 1.
 * In a cluster with servers of both kinds, two of the arguments above fail if servers crash during
 * the move:
 *
 * - A majority may wait for another server to return.
 * - A server that never moves its log may become leader after an earlier leader has begun the log.
 *   The new leader's commands never reach the servers whose logs have begun. Those servers refuse
 *   linearizable reads (`FollowerReads.ts`) and count for no majority, until they are replaced.
 *
 * ## Recovered clusters
 *
 * `titan recover` makes one server the only member of a new cluster. The server keeps its old
 * entries at their old indices, because a state machine may have stored such an index, and later
 * commands may refer to it. The storage notes the first index of the new cluster, S
 * (`NodeState.movesTo`).
 *
 * ```
 *   index      401 … 450       451              S            S+1     S+2
 *   the log    old entries     noop(u)                                         elected in term u; all of it is applied
 *                              ·       ·   ·  snapshot(u)  noop(u) command …   the state after entry 451
 * ```
 *
 * The leader commits and applies its whole log first. It takes no requests and changes no members
 * before the log has moved, so nothing can follow the state in the snapshot. A crash before the
 * snapshot is installed repeats all of this, and S stays the same.
 *
 * Only the entries up to the last snapshot are certainly those of the old cluster. This server may
 * have been cut off after that, and the others may have written other entries at the same indices.
 * Clients may hold these indices as revisions, and as ids of sessions and leases:
 *
 * ```
 *   index              400                450                                      S
 *   this server        snapshot   a b c                    a' b' c'                snapshot
 *   the lost servers   snapshot   x y z … … … … … …
 * ```
 *
 * So before the snapshot at S is written, the indices after the last snapshot are shifted halfway
 * to S, into a range that no server has used (`findRenumbering`). The server takes no other
 * snapshot meanwhile, so it computes the same shift again after a crash.
 */
import * as Compaction from "./Compaction.ts"
import * as ConfigurationHistory from "./ConfigurationHistory.ts"
import { type EntryId, type LogIndex, noop } from "./Entry.ts"
import * as Log from "./Log.ts"
import { isBeginning, isLeader, isRecovering, type LeaderState, mustMove, type NodeState } from "./NodeState.ts"
import { countingFromOne, type Renumbering } from "./Numbering.ts"
import * as Pipeline from "./Pipeline.ts"
import * as Progress from "./Progress.ts"
import type { Snapshot } from "./Snapshot.ts"
import type * as Turn from "./Turn.ts"

/**
 * Returns true if this leader should begin the log: it has committed an entry of its own, and is
 * not transferring the leadership. A successor stands for election with the log as it is, so the
 * log must not move during a transfer (rule M7). The leader of a recovered cluster must also have
 * applied its whole log.
 */
const isReady = (state: NodeState): state is LeaderState =>
  isLeader(state) && state.role.transfer === undefined && state.commitIndex >= state.role.termStartIndex
  && mustMove(state) && (!isRecovering(state) || state.lastApplied === state.log.lastIndex)

/**
 * Returns the entry after which the log begins. In a new cluster, it is computed from the first
 * no-op whose term came from the clock (`Numbering.ts`), so that all leaders that begin the log get
 * the same result. A recovered cluster has only one member, so no two leaders can disagree.
 */
const findStart = (state: NodeState): EntryId => {
  const { log, movesTo, numbering: { clockTermMin, indicesPerTerm }, term } = state
  if (isRecovering(state)) return { term, index: movesTo }
  const first = log.terms.find((run) => run.term >= clockTermMin)?.term ?? term
  return { term: first, index: first * indicesPerTerm }
}

/**
 * Returns new indices for the entries after the last snapshot, because the lost servers may have
 * had other entries at the old indices. Returns `undefined` unless the cluster is being recovered.
 */
export const findRenumbering = (state: NodeState): Renumbering | undefined => {
  const after = state.snapshot.last.index
  return isRecovering(state) ? { after, by: Math.floor((state.movesTo - after) / 2) } : undefined
}

/** Requests the snapshot with which the log begins, once this leader is ready. */
export const prepare = (state: NodeState, turn: Turn.Turn): NodeState => {
  if (state.isTakingSnapshot || !isReady(state)) return state
  turn.commands.push({ _tag: "TakeSnapshot", standsFor: findStart(state) })
  return { ...state, isTakingSnapshot: true }
}

/**
 * Handles the snapshot that `prepare` requested, once it is durable, by beginning the log after it.
 * Discards it if this server no longer leads, or has meanwhile received the same snapshot from
 * another leader.
 */
export const onPrepared = (state: NodeState, snapshot: Snapshot, turn: Turn.Turn): NodeState => {
  const prepared = { ...state, isTakingSnapshot: false }
  return isReady(prepared) ? begin(prepared, snapshot, turn) : Compaction.discard(prepared, snapshot, turn)
}

/**
 * Returns the index in the leader's log up to which a follower counts as matching, after it has
 * acknowledged `matchIndex`. If the follower's log has begun and the leader's is still blank, the
 * follower counts as holding the leader's whole log, which has only no-ops.
 */
export const boundMatchIndex = (state: LeaderState, matchIndex: LogIndex): LogIndex => {
  const { log: { lastIndex } } = state
  return matchIndex > lastIndex && isBeginning(state) && matchIndex === findStart(state).index ? lastIndex : matchIndex
}

/**
 * Handles a state machine that cannot write its initial state. Moving the log needs a snapshot of
 * that state, so a new cluster gives up the move and keeps its present indices. A cluster from
 * `titan recover` must not keep its indices, so it tries again.
 */
export const onUnwritable = (state: NodeState): NodeState =>
  isBeginning(state) ? { ...state, numbering: countingFromOne } : state

/**
 * Begins the log after `snapshot`. An earlier leader may have done the same and continued the log,
 * so this leader appends another no-op, as if its term had just started. Until that no-op is
 * committed, it changes no members (rule M1) and serves no reads (rule R1).
 */
const begin = (state: LeaderState, snapshot: Snapshot, turn: Turn.Turn): NodeState => {
  const { last } = snapshot
  const termStartIndex = last.index + 1
  turn.install = { snapshot, keepsLog: false }
  const progress = new Map(
    Array.from(state.role.progress, ([id, known]) => [id, Progress.becomeProbe(known, termStartIndex)] as const)
  )
  const pendingReads = state.role.pendingReads.map((read) => ({ ...read, readIndex: termStartIndex }))
  const begun: LeaderState = {
    ...state,
    log: Log.empty(last),
    commitIndex: last.index,
    snapshot,
    unsnapshottedBytes: 0,
    configuration: ConfigurationHistory.beginning({ index: last.index, configuration: state.configuration.latest }),
    role: { ...state.role, progress, termStartIndex, pendingReads, uncommittedBytes: 0 }
  }
  // Followers reject this entry, because they lack the entries before it. Their rejection makes the
  // leader send them the snapshot.
  return Pipeline.appendAndReplicate(begun, [{ term: state.term, index: termStartIndex, payload: noop }], turn)
}
