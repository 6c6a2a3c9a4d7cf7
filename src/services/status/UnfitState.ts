/** The state of a user's machine that its schema refuses. */
import * as Schema from "effect/Schema"

export const UnfitState = Schema.Struct({
  /** Absent for a machine that runs alone. */
  machine: Schema.optionalKey(Schema.String),
  /** The first broken check, and its path. */
  problem: Schema.String,
  /** False if no snapshot can hold the state. */
  isStorable: Schema.Boolean
})
export type UnfitState = typeof UnfitState.Type
