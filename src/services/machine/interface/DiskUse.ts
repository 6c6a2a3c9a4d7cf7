/** The interfaces between a node that keeps room on its disk and the machines that use the room. */
import type * as Effect from "effect/Effect"

/**
 * The room that a command needs. `Growth` adds data. `Reserve` adds a little on the way to less,
 * as the result of a job does. `None` adds nothing, or its machine checks the room itself.
 */
export type Demand = "Growth" | "Reserve" | "None"

export interface Footprint {
  /** The size of the machine's part of a snapshot that is taken now. */
  readonly snapshotBytes: number
  /** The part of that which needs no new room if the storage shares pages. */
  readonly sharedBytes?: number
  /** The size of the files that `vacate` deletes, once they are complete. */
  readonly replaceableBytes?: number
  /** True while these files are incomplete, so that they will take more room. */
  readonly isRebuilding?: boolean
  /** The room that deleting its data takes. */
  readonly reserveBytes: number
  /** The room that `release` would make. */
  readonly looseBytes: number
  /** True during a large transaction, whose parts a snapshot would have to copy too. */
  readonly isChanging: boolean
}

/** The size of the log, and its limits. */
export interface LogUse {
  readonly bytes: number
  readonly bytesMax: number
  readonly entries: number
  readonly entriesMax: number
}

/** `historyBytes` is the history for watches that a machine may keep when room is short. */
export interface DiskUser {
  readonly footprint: (historyBytes: number) => Footprint
  /** Shortens the history, and empties working files. */
  readonly release: (historyBytes: number) => Effect.Effect<void>
  /** Deletes files that a snapshot can replace, and makes them again after `until`. */
  readonly vacate?: (until: Effect.Effect<void>) => Effect.Effect<void>
  /** Returns a wait if a due snapshot would cost less afterwards. The node may end it early. */
  readonly delaySnapshot?: (log: () => LogUse) => Effect.Effect<void> | undefined
}

export interface DiskUse {
  readonly users: ReadonlyArray<DiskUser>
  readonly demandOf: (command: Uint8Array) => Demand
}

export interface Budget {
  /** The free space that every write must leave, for snapshots and the log. */
  readonly heldBytes: number
  /** The further space that growth must leave, for deletes. */
  readonly reserveBytes: number
  /** True if no growth is allowed. */
  readonly isFull: boolean
  /** True if the held space is gone for good, so that only deletes can bring it back. */
  readonly isOverdrawn: boolean
}

/** The node's side, for a machine that checks the room of its own writes. */
export interface DiskAccess {
  /** Returns `undefined` if the storage doesn't know its free space. */
  readonly budget: () => Budget | undefined
  /** Returns when the node has made as much room as it can. */
  readonly reclaim: Effect.Effect<void>
  /** Returns true if snapshots take room only for the pages that have changed. */
  readonly sharesPages: () => boolean
  /** Frees what shared pages can spare. Unlike `reclaim`, it needs no snapshot. */
  readonly shrinkPages: () => Effect.Effect<void>
  /** Reports a write that did not fit even after `reclaim`. */
  readonly onRefused: () => void
}
