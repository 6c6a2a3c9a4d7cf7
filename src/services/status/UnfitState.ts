/** Reports that the state of a user's machine doesn't fit its schema. */
import * as Schema from "effect/Schema"

export const UnfitState = Schema.Struct({
  /** The machine's name. Absent for a machine that runs alone, without the store. */
  machine: Schema.optionalKey(Schema.String),
  /** The first broken check, and its path. */
  problem: Schema.String,
  /** False if no snapshot can hold the state. */
  isStorable: Schema.Boolean
})
export type UnfitState = typeof UnfitState.Type
