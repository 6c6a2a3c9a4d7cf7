/**
 * The description of a snapshot (paper §7): the last entry that it includes, and the configuration
 * in force there (rule M2). The core never handles the bytes of a snapshot.
 */
import type { Configuration } from "./Configuration.ts"
import { type EntryId, origin } from "./Entry.ts"
import type { Raised } from "./Levels.ts"

/**
 * The description of a snapshot (paper §7). It replaces all entries up to its last one.
 *
 * @category models
 * @since 0.1.0
 */
export interface Snapshot {
  /** The last entry that the snapshot includes (paper: lastIncludedIndex, lastIncludedTerm). */
  readonly last: EntryId
  /** The configuration in force at `last`. */
  readonly configuration: Configuration
  /** Size of the snapshot as a file and on the wire. */
  readonly sizeBytes: number
  /**
   * The feature level in force at `last`; absent if it is 0. The snapshot's bytes contain the level
   * too, so a storage need not persist this field.
   */
  readonly level?: Raised
}

/** Stands in for the snapshot of a server that has none yet. It includes no entries. */
export const none = (configuration: Configuration): Snapshot => ({ last: origin, configuration, sizeBytes: 0 })
