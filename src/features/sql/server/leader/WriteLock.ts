/**
 * The write lock of a database. A turn is an id for an open transaction. Each reply to the lock's
 * owner has a new turn, which the owner sends with its next request. The writer is the SQLite
 * process that runs the requests.
 */
import { lockHoldMs, migrationMsMax, reconnectMs } from "../../model/Limits.ts"
import { isSame, type Version } from "../../model/Messages.ts"
import type { Request } from "./WriteQueue.ts"

export interface Free {
  readonly _tag: "Free"
  /**
   * The turn of a transaction that is open without holding the lock. It can continue only until
   * another request runs.
   */
  readonly turn?: Version | undefined
}

export interface Held {
  readonly _tag: "Held"
  /** The owner's first turn. Any later turn of the same term belongs to the owner too. */
  readonly owner: Version
  /** Absent while the writer runs a request of the owner. */
  readonly turn: Version | undefined
  readonly holdMs: number
  readonly sinceMs: number
  /** The time since which the owner has been idle. `Infinity` while it waits for a reply. */
  readonly idleSinceMs: number
  /** The owner's request that waits for the writer. */
  readonly next?: Request | undefined
  /**
   * The latest reply and the turn of its request. If the network loses the reply, the owner repeats
   * the request and gets this copy.
   */
  readonly answered?: { readonly turn: Version; readonly reply: Uint8Array } | undefined
  /** The number of the owner's open `Lock` subscriptions. Absent until it has opened one. */
  readonly connections?: number
  /**
   * True if the owner has sent a rollback while the writer was running its request. The lock is
   * freed when that request ends.
   */
  readonly isReleased?: boolean
}

export type WriteLock = Free | Held

export const free: Free = { _tag: "Free" }

/**
 * The range to which a request's `holdMs` is clamped. That is how long other writes wait for the
 * owner's next statement. The client's `transaction` method uses such short holds. The range
 * doesn't apply to an owner that asks for the full lock (`lockHoldMs`).
 */
const holdMsMin = 500
const holdMsMax = 5000

/** Returns true for the next request of the open transaction. */
export const continues = (lock: WriteLock, { run: { turn } }: Request): boolean =>
  turn !== undefined && isSame(turn, lock.turn)

export const isOwner = (lock: WriteLock, turn: Version | undefined): boolean =>
  lock._tag === "Held" && turn?.term === lock.owner.term && turn.serial >= lock.owner.serial

/** Returns the time at which a silent owner loses the lock. */
export const deadlineOf = ({ connections, holdMs, idleSinceMs, sinceMs }: Held, idleMs: number): number => {
  if (connections === 0) return idleSinceMs + Math.min(reconnectMs, idleMs)
  if (connections !== undefined || holdMs === lockHoldMs || idleSinceMs === Infinity) return idleSinceMs + idleMs
  return Math.min(idleSinceMs + Math.min(Math.max(holdMs, holdMsMin), holdMsMax), sinceMs + migrationMsMax)
}
