/**
 * The interfaces through which a node learns how much disk space its state machines need, and asks
 * them to free some, so that the disk doesn't fill up.
 */
import type * as Effect from "effect/Effect"

/**
 * The disk space that a command needs. `Growth` adds data. `Reserve` adds a little data in order to
 * free more later, such as a command that stores a job's result and so finishes the job. `None`
 * adds nothing, or the command's machine checks the space itself.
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
  /** The full size of the files that `DiskUser.vacate` can delete and rebuild from a snapshot. */
  readonly replaceableBytes?: number
  /** True while those files are being rebuilt, and so will still grow. */
  readonly isRebuilding?: boolean
  /** The free space that the machine needs in order to delete its data. */
  readonly reserveBytes: number
  /**
   * The space that `DiskUser.release` would free, by shortening the history of changes and emptying
   * working files, such as a database's write-ahead log.
   */
  readonly looseBytes: number
  /**
   * True while a large transaction is partly applied. A snapshot that is taken now would have to
   * include the parts of that transaction.
   */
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
 * A machine that uses disk space. It may keep a history of changes for watches. In its methods,
 * `historyBytes` is the size to which that history must shrink when space is short.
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
   * Lets the machine postpone a snapshot that is due. If the snapshot would be cheaper later, this
   * returns an effect that waits until then. The node may stop waiting early.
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
  /**
   * A command that adds data must leave this much free space on top of `heldBytes`, so that deletes
   * still work.
   */
  readonly reserveBytes: number
  /** True if commands that add data are refused. */
  readonly isFull: boolean
  /** True if less than `heldBytes` is free, even after the node has tried to make room. */
  readonly isOverdrawn: boolean
}

/** The functions that the node offers to a machine which checks itself whether its writes fit. */
export interface DiskAccess {
  /** Returns `undefined` if the storage doesn't know its free space. */
  readonly budget: () => Budget | undefined
  /** Returns when the node has made as much room as it can. */
  readonly reclaim: Effect.Effect<void>
  /** Returns true if snapshots take room only for the pages that have changed. */
  readonly sharesPages: () => boolean
  /**
   * Frees unused space in the store of database pages that snapshots share. Unlike `reclaim`, it
   * needs no snapshot.
   */
  readonly shrinkPages: () => Effect.Effect<void>
  /** Reports a write that did not fit even after `reclaim`. */
  readonly onRefused: () => void
}
