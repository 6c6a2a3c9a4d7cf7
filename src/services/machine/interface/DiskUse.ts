/** The interfaces between a node that keeps room on its disk and the machines that use the room. */
import type * as Effect from "effect/Effect"

/**
 * The disk space that a command needs. `Growth` adds data. `Reserve` adds a little data in order to
 * free more later, as the result of a job does. `None` adds nothing, or the command's machine
 * checks the space itself.
 */
export type Demand = "Growth" | "Reserve" | "None"

export interface Footprint {
  /** The size of the machine's part of a snapshot that is taken now. */
  readonly snapshotBytes: number
  /**
   * The part of `snapshotBytes` that takes no new space if a snapshot can reuse stored database
   * pages.
   */
  readonly sharedBytes?: number
  /** The size of the files that `vacate` deletes, once they are complete. */
  readonly replaceableBytes?: number
  /** True while these files are incomplete, so that they will take more room. */
  readonly isRebuilding?: boolean
  /** The free space that the machine needs in order to delete its data. */
  readonly reserveBytes: number
  /** The space that `DiskUser.release` would free. */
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

/**
 * A machine that uses disk space. In its methods, `historyBytes` is the size of the history for
 * watches that it may keep when space is short.
 */
export interface DiskUser {
  readonly footprint: (historyBytes: number) => Footprint
  /** Shortens the history, and empties working files. */
  readonly release: (historyBytes: number) => Effect.Effect<void>
  /**
   * Frees space by deleting files that can be rebuilt from a snapshot, and rebuilds them after
   * `until` has ended.
   */
  readonly vacate?: (until: Effect.Effect<void>) => Effect.Effect<void>
  /**
   * Returns an effect to wait for if the snapshot that is due would be cheaper afterwards. The node
   * may stop waiting early.
   */
  readonly delaySnapshot?: (log: () => LogUse) => Effect.Effect<void> | undefined
}

export interface DiskUse {
  readonly users: ReadonlyArray<DiskUser>
  readonly demandOf: (command: Uint8Array) => Demand
}

export interface Budget {
  /** The free space that every write must leave, for snapshots and the log. */
  readonly heldBytes: number
  /** The free space that commands which add data must leave in addition, so that deletes work. */
  readonly reserveBytes: number
  /** True if no growth is allowed. */
  readonly isFull: boolean
  /** True if a part of `heldBytes` is in use, even after the node has tried to make room. */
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
