/**
 * Observes whether the cluster commits its log, and whether this server has applied it. It compares
 * only indices and times, so it notices a standstill whatever the cause is.
 */
import type { LogIndex, Term } from "../../domain/Entry.ts"
import * as Log from "../../domain/Log.ts"
import type { AppendEntries } from "../../domain/Message.ts"
import { isLeader, knownLeader, type NodeState } from "../../domain/NodeState.ts"
import { entriesAfter } from "../../domain/Numbering.ts"
import type { Status } from "./NodeStatus.ts"

/**
 * A time limit with two uses. If waiting entries aren't committed for this long, the cluster counts
 * as stalled. If a follower has had no leader for this long, it counts as catching up again. The
 * limit is `ms`, or `timeouts` times the longest election timeout if that is longer.
 */
const patience = { ms: 5000, timeouts: 10 } as const

/**
 * If committed entries wait this long for the state machine, the server counts as catching up. A
 * majority has stored them and no election delays them, so the election timeout doesn't matter.
 */
const unappliedMsMax = 5000

/** A server has caught up once it applies entries within this time of their commit. */
const currentMs = 1000

const patienceMs = ({ settings }: NodeState): number =>
  Math.max(patience.ms, patience.timeouts * settings.electionTimeoutMsMax)

/** Measures how long an index has stood still although it should advance. */
class Standstill {
  #index: LogIndex = 0
  #wasDue = false
  ms = 0

  observe(index: LogIndex, isDue: boolean, elapsedMs: number): void {
    this.ms = isDue && this.#wasDue && index === this.#index ? this.ms + elapsedMs : 0
    this.#index = index
    this.#wasDue = isDue
  }
}

/**
 * One round of catching up, which ends when the server has applied `target`. The cluster goes on
 * committing meanwhile, so several rounds may be needed (thesis §4.2.1).
 */
interface Round {
  /** The cluster's commit index at the beginning. */
  readonly target: LogIndex
  readonly beganMs: number
  readonly previousMs: number
}

interface Parts {
  /** Monotonic milliseconds. */
  readonly now: () => number
  /**
   * Tells whether the state machine is working. That time doesn't count as a standstill here,
   * because `ApplyMonitor` detects a stalled state machine.
   */
  readonly machine: { readonly isWorking: boolean }
}

export class LogProgress {
  readonly #parts: Parts
  readonly #committing = new Standstill()
  readonly #applying = new Standstill()
  #leaderTerm: Term = 0
  /** The highest index that the leader of `#leaderTerm` has mentioned. */
  #leaderLast: LogIndex = 0
  #leaderCommit: LogIndex = 0
  /** The latest time at which `observe` found a known leader. */
  #ledMs = -Infinity
  #isCatchingUp = true
  #round: Round | undefined

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /**
   * Records the leader's indices from one of its messages. Heartbeats carry them too, so even a
   * follower that gets no entries learns them.
   */
  heard({ entries, leaderCommit, prev, term }: AppendEntries, ownTerm: Term): void {
    if (term < ownTerm) return
    const last = prev.index + entries.length
    this.#leaderLast = term === this.#leaderTerm ? Math.max(this.#leaderLast, last) : last
    this.#leaderCommit = term === this.#leaderTerm ? Math.max(this.#leaderCommit, leaderCommit) : leaderCommit
    this.#leaderTerm = term
  }

  #clusterCommit({ commitIndex, term }: NodeState): LogIndex {
    return term === this.#leaderTerm ? Math.max(commitIndex, this.#leaderCommit) : commitIndex
  }

  #hasUncommitted(state: NodeState, commit: LogIndex): boolean {
    if (isLeader(state)) return state.log.lastIndex > commit
    if (state.term === this.#leaderTerm && this.#leaderLast > commit) return true
    // Every leader begins its term by appending an entry. So if the last committed entry is of an
    // earlier term, that first entry is still uncommitted.
    return commit === state.commitIndex && Log.termAt(state.log, commit) !== state.term
  }

  #catchUp({ lastApplied, log, term }: NodeState, commit: LogIndex, nowMs: number): void {
    const round = this.#round ??= { target: commit, beganMs: nowMs, previousMs: Infinity }
    // The round also needs an applied entry of the current term. Until such an entry is committed,
    // a new leader doesn't know the true commit index, so the target may be too low.
    if (lastApplied < round.target || Log.termAt(log, lastApplied) !== term) return
    const tookMs = nowMs - round.beganMs
    // Also count the server as caught up once the rounds stop getting shorter, as under a load that
    // delays every server.
    this.#isCatchingUp = lastApplied < commit && tookMs > currentMs && tookMs < round.previousMs
    this.#round = { target: commit, beganMs: nowMs, previousMs: tookMs }
  }

  #fallBehind(): void {
    this.#isCatchingUp = true
    this.#round = undefined
  }

  /**
   * Updates the measurements. Call it whenever the node has processed a batch of events. `isCutOff`
   * is true if the server has known no leader for longer than an election takes.
   */
  observe(state: NodeState, isCutOff: boolean, nowMs = this.#parts.now()): void {
    if (isCutOff) this.#fallBehind()
    if (knownLeader(state) === undefined) return
    const absentMs = nowMs - this.#ledMs
    this.#ledMs = nowMs
    // Add at most one election timeout to a standstill. An election or a pause of this process then
    // lengthens the standstill only a little, but doesn't reset it either.
    const elapsedMs = Math.min(absentMs, state.settings.electionTimeoutMsMax)
    const commit = this.#clusterCommit(state)
    const { lastApplied, log } = state
    this.#committing.observe(commit, this.#hasUncommitted(state, commit), elapsedMs)
    this.#applying.observe(lastApplied, lastApplied < commit, this.#parts.machine.isWorking ? 0 : elapsedMs)
    const wasAbsent = !isLeader(state) && absentMs >= patienceMs(state)
    if (wasAbsent || this.#applying.ms >= unappliedMsMax || lastApplied < log.prev.index) this.#fallBehind()
    // A follower can judge its progress only after `heard` has seen this term's leader. The chunks
    // of a snapshot name the leader too, but don't tell its commit index.
    if (this.#isCatchingUp && (isLeader(state) || state.term === this.#leaderTerm)) this.#catchUp(state, commit, nowMs)
  }

  /**
   * Returns true if this server leads, or has applied every entry that its leader has mentioned.
   */
  isCurrent(state: NodeState): boolean {
    if (isLeader(state)) return true
    return knownLeader(state) !== undefined && state.term === this.#leaderTerm
      && state.lastApplied >= Math.max(this.#leaderLast, this.#leaderCommit)
  }

  isStalled(state: NodeState): boolean {
    return this.#committing.ms >= patienceMs(state)
  }

  report(state: NodeState): Pick<Status, "catchingUp" | "commitStalledMs"> {
    if (knownLeader(state) === undefined) return {}
    const { lastApplied, log } = state
    const { ms } = this.#committing
    const commit = this.#clusterCommit(state)
    // Count the entries that are left to apply. A new cluster's log skips many indices, so for a
    // server that is very far behind, `entriesAfter` counts from its second argument instead.
    // Before its first snapshot, a server doesn't know where the cluster's log begins, so the first
    // count can be 0. In that case, count the unapplied entries in the server's own log.
    const entries = entriesAfter(lastApplied, commit, commit) ||
      entriesAfter(lastApplied, log.prev.index, log.lastIndex)
    return {
      ...(this.isStalled(state) ? { commitStalledMs: Math.round(ms) } : {}),
      ...(this.#isCatchingUp ? { catchingUp: { entries } } : {})
    }
  }
}
