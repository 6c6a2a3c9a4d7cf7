/**
 * The interfaces through which watches and the countdown of leases use one server's store.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { ReadContext, StateMachine } from "../../../services/StateMachine.ts"
import type { StoreAnswer, Timeline } from "../full-path/Messages.ts"
import type { ChangeLog } from "./ChangeLog.ts"

/** A lease as a command granted it. */
export interface Grant {
  readonly ttlMs: number
  /** The log index of the command that granted it. A later lease with the same id has another. */
  readonly revision: LogIndex
  /**
   * The name of the access token that granted the lease, if that token has limited rights. It is
   * recorded from feature level 3 on.
   */
  readonly owner?: string | undefined
}

/** The leases of the replicated state. */
export interface GrantTable {
  readonly size: number
  readonly get: (lease: number) => Grant | undefined
  /** The present leases in the order of their ids. Later changes don't affect the iteration. */
  readonly all: () => Iterable<readonly [lease: number, grant: Grant]>
  /**
   * Calls `listener` after commands were applied, once for each lease that they granted, or ended
   * (`grant` is then `undefined`). After a restore, which replaces all leases, calls it without
   * arguments. The listener must be quick. Returns a function that removes it.
   */
  readonly onChanged: (listener: (lease?: number, grant?: Grant) => void) => () => void
}

export interface Replica {
  readonly changes: ChangeLog
  readonly leases: GrantTable
  /** The feature level in force. At level 0, there is no history, and no lease. */
  readonly level: () => number
  /**
   * Returns the latest timeline. Each creation, restore or recovery of a cluster begins a new one.
   * A restored cluster has the backup's timeline until its own begins.
   */
  readonly timeline: () => Timeline | undefined
  /**
   * Returns the revision for a `Compact` command, if this server's limit on history is exceeded.
   * Only the leader proposes it, so that all servers keep the same history.
   */
  readonly compactionDue: () => LogIndex | undefined
}

/** Counts the time of leases while this server leads. */
export interface LeaseClock {
  /** Returns the id of the cluster in which this server is or was the leader. */
  readonly clusterId: () => string | undefined
  /**
   * Restarts the time to live of leases. `read` says when the keep-alive request arrived, and
   * whether a quorum has confirmed this server's leadership.
   */
  readonly keepAlive: (
    leases: ReadonlyArray<number>,
    read: ReadContext | undefined
  ) => Extract<StoreAnswer, { readonly _tag: "KeptAlive" | "NotLeading" }>
  /**
   * Returns the time until a lease expires, or `undefined` if this server isn't counting it down.
   */
  readonly remainingMs: (lease: number) => number | undefined
}

/** The parts of the state machine that belong to one server and are not replicated. */
export interface LocalWork extends Pick<StateMachine["Service"], "subscribe" | "whileLeading"> {
  readonly leaseClock?: LeaseClock
}
