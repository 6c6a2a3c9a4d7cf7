/** A user's state machine on one server. */
import * as Schema from "effect/Schema"

export const OwnMachine = Schema.Struct({
  /** Absent for a machine that runs alone. */
  machine: Schema.optionalKey(Schema.String),
  /** The running version. A hand-written machine has none. */
  version: Schema.optionalKey(Schema.Int),
  /** Its size in the latest snapshot. Absent if no snapshot has measured it. */
  bytes: Schema.optionalKey(Schema.Finite),
  /** Rises with each log entry that it applies. Compare it only within one process. */
  entries: Schema.Finite
})
export type OwnMachine = typeof OwnMachine.Type

/** Leaves out the values that are unknown. `bytes` is 0 before the first snapshot. */
export const ownMachine = (version: number | undefined, bytes: number, entries: number): OwnMachine => ({
  ...(version !== undefined && { version }),
  ...(bytes > 0 && { bytes }),
  entries
})
