/**
 * A leader's knowledge of one follower (paper Figure 2: nextIndex, matchIndex), with one type for
 * each state of the replication. The diagram follows etcd's:
 *
 * ```
 *            rejected, or the peer was lost
 *        ┌────────────────────────────────────┐
 *        ▼                                    │
 *      Probe ──────── matched ───────────► Replicate
 *   one message at a time              a window of messages
 *        │                                    ▲
 *        └── what it needs ──► Snapshot ──────┘ matched
 *            is compacted      heartbeats only
 * ```
 */
import type { LogIndex } from "./Entry.ts"

/**
 * The leader's suspicion that a follower has lost entries that it had acknowledged (rule L11,
 * `ForgottenEntries.ts`).
 */
type Doubt =
  /**
   * Not checked yet. The follower acknowledged `matchIndex` before the heartbeat round `round`
   * began, so its answer to that round decides.
   */
  | { readonly _tag: "Open"; readonly matchIndex: LogIndex; readonly round: number }
  | { readonly _tag: "Proved" }

export interface Known {
  /** The next entry to send. Always above `matchIndex`. */
  readonly nextIndex: LogIndex
  /**
   * The last entry that the follower has *proved* to hold durably. It never decreases within a
   * leadership (rule L4), unless the follower has forgotten entries.
   */
  readonly matchIndex: LogIndex
  /**
   * When the leader last heard from the follower, for check-quorum (rule V9). Until the first
   * answer, it is the time at which the leader began to send to the follower.
   */
  readonly lastContactMs: number
  /** True if the follower has answered in this leadership. */
  readonly hasAnswered: boolean
  /**
   * The number of the latest round of heartbeats that the follower has answered. These rounds
   * confirm reads (rule R2).
   */
  readonly ackedRound: number
  /**
   * True if the follower needs a snapshot for its state machine, such as after losing its state,
   * although its log is intact. It receives entries as usual, and the latest snapshot at the same
   * time.
   */
  readonly needsState: boolean
  readonly doubt?: Doubt | undefined
}

/**
 * The leader does not know yet where the logs differ, so at most one message with entries is under
 * way.
 */
export interface Probe extends Known {
  readonly _tag: "Probe"
  readonly awaitingResponse: boolean
}

/**
 * The logs agree, so messages leave before earlier ones are answered. `inflight` holds the
 * unanswered ones, oldest first.
 */
export interface Replicate extends Known {
  readonly _tag: "Replicate"
  readonly inflight: ReadonlyArray<{ readonly lastIndex: LogIndex; readonly bytes: number }>
  readonly inflightBytes: number
}

/**
 * The log no longer has the entries that the follower needs. The latest snapshot is on its way,
 * which ends at `snapshotIndex` or later (rule L7).
 */
export interface Snapshot extends Known {
  readonly _tag: "Snapshot"
  readonly snapshotIndex: LogIndex
}

export type Progress = Probe | Replicate | Snapshot

/**
 * Returns the progress that a new leader assumes: `nextIndex` is the last log index + 1, and
 * `matchIndex` is 0 (paper Figure 2).
 */
export const initial = (lastIndex: LogIndex, nowMs: number): Progress => ({
  _tag: "Probe",
  nextIndex: lastIndex + 1,
  matchIndex: 0,
  lastContactMs: nowMs,
  hasAnswered: false,
  ackedRound: 0,
  needsState: false,
  doubt: undefined,
  awaitingResponse: false
})

export const becomeProbe = (progress: Progress, nextIndex: LogIndex): Probe => ({
  _tag: "Probe",
  nextIndex: Math.max(nextIndex, progress.matchIndex + 1),
  matchIndex: progress.matchIndex,
  lastContactMs: progress.lastContactMs,
  hasAnswered: progress.hasAnswered,
  ackedRound: progress.ackedRound,
  needsState: progress.needsState,
  doubt: progress.doubt,
  awaitingResponse: false
})

export const becomeReplicate = (progress: Progress): Replicate => ({
  _tag: "Replicate",
  nextIndex: progress.matchIndex + 1,
  matchIndex: progress.matchIndex,
  lastContactMs: progress.lastContactMs,
  hasAnswered: progress.hasAnswered,
  ackedRound: progress.ackedRound,
  needsState: progress.needsState,
  doubt: progress.doubt,
  inflight: [],
  inflightBytes: 0
})

export const becomeSnapshot = (progress: Progress, snapshotIndex: LogIndex): Snapshot => ({
  _tag: "Snapshot",
  nextIndex: snapshotIndex + 1,
  matchIndex: progress.matchIndex,
  lastContactMs: progress.lastContactMs,
  hasAnswered: progress.hasAnswered,
  ackedRound: progress.ackedRound,
  needsState: progress.needsState,
  doubt: progress.doubt,
  snapshotIndex
})

/** Returns true if the follower has forgotten entries. The leader ignores its answers then. */
export const hasForgotten = ({ doubt }: Progress): boolean => doubt?._tag === "Proved"

/** Records that the follower was heard now, and that it echoed `round`. */
export const heard = (progress: Progress, round: number, nowMs: number): Progress => ({
  ...progress,
  lastContactMs: nowMs,
  hasAnswered: true,
  ackedRound: Math.max(progress.ackedRound, round)
})

/**
 * Records that the follower has proved to hold everything up to `matchIndex`. If that reaches
 * `nextIndex - 1` in the state `Probe`, the leader has found where the logs agree, and the state
 * becomes `Replicate`.
 */
export const advanceMatchIndex = (progress: Progress, matchIndex: LogIndex): Progress => {
  const match = Math.max(progress.matchIndex, matchIndex)
  if (progress._tag === "Snapshot") {
    return { ...progress, matchIndex: match, nextIndex: Math.max(progress.nextIndex, match + 1) }
  }
  if (progress._tag === "Probe") {
    const known = { ...progress, matchIndex: match, nextIndex: Math.max(progress.nextIndex, match + 1) }
    return match >= progress.nextIndex - 1 ? becomeReplicate(known) : known
  }
  const inflight = progress.inflight.filter((message) => message.lastIndex > match)
  return {
    ...progress,
    matchIndex: match,
    nextIndex: Math.max(progress.nextIndex, match + 1),
    inflight,
    inflightBytes: inflight.reduce((sum, message) => sum + message.bytes, 0)
  }
}
