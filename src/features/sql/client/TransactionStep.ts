/**
 * The states of a client's transaction, and their transitions as a pure function. The phase says
 * which statements the leader has, and so which ones the next request repeats.
 *
 * A turn is the leader's id for the open transaction. The writer is the leader's SQLite connection
 * that runs writes, and readers are read-only connections. A result is confirmed once the client
 * knows that the rows it shows are committed to the log.
 */
import { lockHoldMs, longHoldMs } from "../model/Limits.ts"
import type { Outcome, Version } from "../model/Messages.ts"
import type { SnapshotReads } from "./SnapshotReads.ts"

export type Phase =
  /**
   * Readers answer the statements, and the writer knows nothing of them. `reserved` is a turn that
   * the transaction has got in advance for its first write. It may have expired by the time of that
   * write.
   */
  | { readonly _tag: "Reading"; readonly reads: SnapshotReads; readonly turn?: undefined; readonly reserved?: Version }
  /** The writer has none of the statements, so the next request begins with the first one. */
  | { readonly _tag: "Replaying"; readonly turn?: undefined }
  /**
   * The writer has run `ran` statements in `turn`, but other writes don't wait. If one arrives, the
   * writer rolls these statements back.
   */
  | { readonly _tag: "Optimistic"; readonly turn: Version; readonly ran: number }
  /**
   * The transaction makes other writes wait, so the writer keeps its first `ran` statements. The
   * next request sends only the later ones.
   */
  | { readonly _tag: "Holding"; readonly turn: Version; readonly ran: number; readonly isRepeatable: boolean }
  /**
   * The leader no longer keeps the transaction open, and the client hasn't kept all statements for
   * a replay. So every further request is a conflict.
   */
  | { readonly _tag: "Ended"; readonly turn?: Version | undefined }

export interface State {
  readonly phase: Phase
  /**
   * The time for which other writes wait for this transaction's next statement. With 0, none wait.
   */
  readonly holdMs: number
  /** A revision that the database has had since the transaction began. */
  readonly revision: number | undefined
  readonly isWrite: boolean
  /** True if the program has got results whose rows the log may never commit. */
  readonly isUnconfirmed: boolean
}

/**
 * The kinds of requests. The reply to a `Final` request confirms all results so far. The reply to a
 * `Partial` request doesn't confirm earlier results. The reply to a `Tentative` request may itself
 * show rows that aren't in the log yet.
 */
export type RequestKind = "Partial" | "Tentative" | "Final" | "Commit"

export type Event =
  | { readonly _tag: "Read"; readonly revision: number }
  | { readonly _tag: "Reserved"; readonly turn: Version }
  /** A statement needs the writer. */
  | { readonly _tag: "LeftReaders" }
  /**
   * The servers have refused the first statement for the writer without running it, so the
   * transaction returns to `Reading`. Its turn is already released.
   */
  | { readonly _tag: "Refused"; readonly reads: SnapshotReads }
  /**
   * The transaction should make other writes wait from now on, because a replay has become costly,
   * or would have other results.
   */
  | { readonly _tag: "NeedsTurn" }
  | { readonly _tag: "NeedsLock" }
  /** `sent` counts the statements of this request and all before them. */
  | { readonly _tag: "Answered"; readonly kind: RequestKind; readonly sent: number; readonly outcome: Outcome }
  /** The transaction still holds its turn, but must send all kept statements again. */
  | { readonly _tag: "Rewound" }
  /** The client no longer keeps all statements. */
  | { readonly _tag: "Forgot" }
  | { readonly _tag: "Committing" }
  | { readonly _tag: "Released" }

const replaying: Phase = { _tag: "Replaying" }

export const initial = (holdMs: number, reads: SnapshotReads | undefined): State => ({
  phase: reads === undefined ? replaying : { _tag: "Reading", reads },
  holdMs,
  revision: undefined,
  isWrite: false,
  isUnconfirmed: false
})

export const isRepeatable = (phase: Phase): boolean =>
  phase._tag === "Holding" ? phase.isRepeatable : phase._tag !== "Ended"

const afterReading = (turn: Version | undefined): Phase =>
  turn === undefined ? replaying : { _tag: "Holding", turn, ran: 0, isRepeatable: true }

const withoutTurn = (state: State): State =>
  state.phase.turn === undefined
    ? state
    : { ...state, phase: isRepeatable(state.phase) ? replaying : { _tag: "Ended" } }

const onOpen = (state: State, outcome: Extract<Outcome, { _tag: "Open" }>, kind: RequestKind, sent: number): State => {
  const { isHeld, skipped = 0, turn } = outcome
  const ran = sent - skipped
  const canRepeat = isRepeatable(state.phase)
  const unheld: Phase = canRepeat ? { _tag: "Optimistic", turn, ran } : { _tag: "Ended", turn }
  return {
    phase: isHeld ? { _tag: "Holding", turn, ran, isRepeatable: canRepeat } : unheld,
    holdMs: isHeld && state.holdMs === 0 ? longHoldMs : state.holdMs,
    // Ignore the revision of a tentative reply, because it may come from a deposed leader.
    revision: kind === "Partial" || kind === "Final" ? outcome.revision : state.revision,
    isWrite: state.isWrite || outcome.isWrite,
    isUnconfirmed: kind === "Tentative" || (state.isUnconfirmed && kind !== "Final")
  }
}

export const step = (state: State, event: Event): State => {
  const { phase } = state
  switch (event._tag) {
    case "Read":
      return { ...state, revision: event.revision }
    case "Reserved":
      return phase._tag === "Reading" ? { ...state, phase: { ...phase, reserved: event.turn } } : state
    case "LeftReaders":
      return phase._tag === "Reading" ? { ...state, phase: afterReading(phase.reserved) } : state
    case "Refused":
      return phase._tag === "Replaying" ? { ...state, phase: { _tag: "Reading", reads: event.reads } } : state
    case "NeedsTurn":
      return state.holdMs === 0 ? { ...state, holdMs: longHoldMs } : state
    case "NeedsLock":
      return { ...state, holdMs: lockHoldMs }
    case "Answered":
      return event.outcome._tag === "Open" ? onOpen(state, event.outcome, event.kind, event.sent) : withoutTurn(state)
    case "Rewound":
      return phase._tag === "Holding" ? { ...state, phase: { ...phase, ran: 0 } } : state
    case "Forgot":
      return phase._tag === "Holding"
        ? { ...state, phase: { ...phase, isRepeatable: false } }
        : { ...state, phase: { _tag: "Ended", turn: phase.turn } }
    case "Committing":
      // Once a commit is sent, it may take effect. Clear the flag, so that no later attempt to
      // confirm the results can report a conflict, which would run the transaction a second time.
      return { ...state, isUnconfirmed: false }
    case "Released":
      return withoutTurn(state)
  }
}
