/** Reports that the state of a user's machine doesn't fit its schema. */
import * as Schema from "effect/Schema"

export const UnfitState = Schema.Struct({
  /** The machine's name. Absent for a machine that runs alone, without the store. */
  machine: Schema.optionalKey(Schema.String),
  /** Describes the first check of the schema that fails, and where in the state it fails. */
  problem: Schema.String,
  /** False if the state can't be written to a snapshot at all. */
  isStorable: Schema.Boolean
})
export type UnfitState = typeof UnfitState.Type

/** The way out once the log is full. The command that removes the value needs room in the log. */
export const stuckLogAdvice = "restart all servers with higher --log-entries-max and --log-bytes-max, "
  + "and remove the value by a command (docs/operations/recover.md#a-state-that-cannot-be-stored)"
