/** The versions of a user's state machine on one server. */
import * as Schema from "effect/Schema"

export const VersionStatus = Schema.Struct({
  /** The machine's name. Absent for a machine that runs alone, without the store. */
  machine: Schema.optionalKey(Schema.String),
  running: Schema.Int,
  /** The oldest and the newest version in this server's program. */
  oldest: Schema.Int,
  newest: Schema.Int,
  /** The first version whose definition doesn't state its number. */
  unnumbered: Schema.optionalKey(Schema.Int),
  /** The oldest version that this server may need at its next start, to read its snapshot. */
  needed: Schema.Int,
  /**
   * Some replies that are stored for idempotency keys may come from earlier versions than the
   * running one. This is the oldest such version, if there is one.
   */
  neededByKeys: Schema.optionalKey(Schema.Int),
  /** The members that lack the next version, or that this server can't reach. */
  waitsFor: Schema.Array(Schema.String),
  /** The reason why converting the state to the next version last failed. Only on the leader. */
  failure: Schema.optionalKey(Schema.String),
  /** True if that attempt has run out of time, or a member has restarted since. */
  retriesSoon: Schema.optionalKey(Schema.Boolean)
})
export type VersionStatus = typeof VersionStatus.Type
