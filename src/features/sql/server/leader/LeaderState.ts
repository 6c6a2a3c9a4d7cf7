/**
 * The state, the events and the actions of a database's leader. `LeaderStep.ts` has its rules.
 *
 * The *writer* is the SQLite process that runs writes ahead of the log. The leader appends the
 * changed pages as commands, each with a higher *serial* number. A *turn* is the id of an open
 * transaction.
 */
import type { Version } from "../../model/Messages.ts"
import type { Facts, Phase } from "./LeaderPhase.ts"
import * as WriteLock from "./WriteLock.ts"
import type { Request } from "./WriteQueue.ts"
import * as WriteQueue from "./WriteQueue.ts"

/**
 * Work that serves no particular request. `Troubled` follows repeated errors, and tries to transfer
 * the leadership.
 */
export type Upkeep = Exclude<Phase, "Serving"> | "Troubled"

/** A reply that needs no entry in the log. */
export interface Reply {
  readonly request: Request
  readonly bytes: Uint8Array
  /**
   * The serial of the latest command whose rows the reply may show. The reply is held back until
   * that command is applied, unless the client accepts uncommitted rows (`isTentative`).
   */
  readonly serial: number
  /**
   * False while the reply must wait for a quorum to confirm that this server still leads. Another
   * leader could otherwise have newer rows.
   */
  readonly isCurrent: boolean
  /** Present if the transaction stays open. The client sends `turn` with its next request. */
  readonly open?: { readonly turn: Version; readonly isHeld: boolean } | undefined
}

export type Admission =
  | { readonly _tag: "Open" }
  /**
   * A transfer of leadership is planned. Requests for the write lock wait in `postponed` until
   * `transfers`, the number of planned transfers, is back at 0.
   */
  | { readonly _tag: "Draining"; readonly transfers: number; readonly postponed: ReadonlyArray<Request> }

/**
 * Each request is in exactly one place: `waiting`, `running`, `replies`, `lock.next` or
 * `admission.postponed`.
 */
export interface State {
  readonly idleMs: number
  readonly writer: Upkeep | "Ready" | "Running" | "Ended"
  readonly lock: WriteLock.WriteLock
  readonly admission: Admission
  readonly waiting: WriteQueue.WriteQueue
  readonly running: ReadonlyArray<Request>
  /** The replies that wait for the log or for a quorum. */
  readonly replies: ReadonlyArray<Reply>
  /** The serial of this leader's latest command that has taken effect. */
  readonly applied: number
  /** The number of failures since the writer last opened. */
  readonly failures: number
  /** True while the leader refuses new requests, because it can't run them at present. */
  readonly isRefusing: boolean
}

export type FileFacts = Omit<Facts, "hasOpenTransaction" | "hasFailed">

export type Event =
  | { readonly _tag: "Arrived"; readonly request: Request }
  /** The writer has ended its work. Requests without a result go back to the queue. */
  | { readonly _tag: "Idle"; readonly facts: FileFacts }
  /** The first running request has this reply. */
  | { readonly _tag: "Replied"; readonly reply: Reply }
  /**
   * The first running request leaves `running` without a reply. Either its command goes to the log,
   * or it will arrive again after a wait.
   */
  | { readonly _tag: "PassedOn" }
  /** `count` of the running requests can't succeed, and are given up. */
  | { readonly _tag: "GivenUp"; readonly count: number }
  | { readonly _tag: "Applied"; readonly serial: number }
  /** The writer has pages that the log will never have. */
  | { readonly _tag: "Broken" }
  | { readonly _tag: "Confirmed"; readonly reply: Reply; readonly isLeader: boolean }
  | { readonly _tag: "Connected" | "Disconnected"; readonly turn: Version }
  /** The writer has opened, has failed through no request's fault, or takes too long to open. */
  | { readonly _tag: "Opened" | "Failed" | "Stalled" }
  | { readonly _tag: "TransferPlanned" | "TransferEnded" | "TermEnded" }

export interface Batch {
  readonly _tag: "Run"
  readonly requests: ReadonlyArray<Request>
  /** The first request continues the open transaction. */
  readonly isContinued: boolean
}

/**
 * The writer's next work. The leader gets it in response to the event `Idle` or `Failed`, and sends
 * `Idle` when the work is done.
 */
export type Work =
  | Batch
  | { readonly _tag: "Upkeep"; readonly upkeep: Upkeep }
  | { readonly _tag: "Wait"; readonly untilMs: number }

export type Action =
  | Work
  | { readonly _tag: "Answer"; readonly request: Request; readonly bytes: Uint8Array }
  /** Answers a rollback. */
  | { readonly _tag: "Acknowledge"; readonly request: Request }
  | { readonly _tag: "Refuse"; readonly requests: ReadonlyArray<Request>; readonly error: "NotLeader" | "Overloaded" }
  /** Asks a quorum whether this server still leads. */
  | { readonly _tag: "Confirm"; readonly reply: Reply }
  /** Ends a `Wait`. */
  | { readonly _tag: "Wake" }

export interface Step {
  readonly state: State
  readonly actions: ReadonlyArray<Action>
}

export const initial = (idleMs: number): State => ({
  idleMs,
  writer: "Ready",
  lock: WriteLock.free,
  admission: { _tag: "Open" },
  waiting: WriteQueue.empty,
  running: [],
  replies: [],
  applied: 0,
  failures: 0,
  isRefusing: false
})

/** Returns true if a transaction has the lock, or is about to get it. */
export const isLocked = ({ lock, running }: State): boolean =>
  lock._tag === "Held" || running.some(WriteQueue.asksForLock)
