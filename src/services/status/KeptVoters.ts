/**
 * The status of a server with the setting `keepVoters`. With it, the leader keeps that number of
 * voters. Further servers wait as *spares*, and one of them replaces a voter that stays silent.
 */
import * as Schema from "effect/Schema"

/** A member from which the leader receives no answers. */
const SilentMember = Schema.Struct({
  id: Schema.String,
  /** The time until the leader replaces this voter or removes this learner; 0 if that is due. */
  leftMs: Schema.Int,
  /** The spare that would take the place of this voter now. Absent if no spare is ready for it. */
  spare: Schema.optionalKey(Schema.String)
})
export type SilentMember = typeof SilentMember.Type

export const KeptVoters = Schema.Struct({
  /** This server's `keepVoters` and `replaceAfterMs`. Only the leader's values take effect. */
  count: Schema.Int,
  replaceAfterMs: Schema.Int,
  /** On a leader: the joining members that have caught up, so that they could vote at once. */
  ready: Schema.optionalKey(Schema.Array(Schema.String)),
  /** On a leader: the members that don't answer it, beginning with the longest silence. */
  silent: Schema.optionalKey(Schema.Array(SilentMember))
})
export type KeptVoters = typeof KeptVoters.Type

interface Members {
  readonly voters: ReadonlyArray<string>
  readonly learners: ReadonlyArray<string>
  readonly joining: ReadonlyArray<string>
}

/** The fields of a node's or a server's status that determine which members are spares. */
export interface Keeping {
  readonly configuration: Members
  readonly keptVoters?: KeptVoters | undefined
}

/** Returns true if a server that joins now waits as a spare. */
export const hasAllVoters = ({ configuration, keptVoters }: Keeping): boolean =>
  keptVoters !== undefined && configuration.voters.length >= keptVoters.count

export const sparesIn = (status: Keeping): ReadonlyArray<string> =>
  hasAllVoters(status) ? status.configuration.joining : []

/** Returns the joining members that will become additional voters, once they have caught up. */
export const futureVoters = ({ configuration: { joining, voters }, keptVoters }: Keeping): ReadonlyArray<string> => {
  if (keptVoters === undefined) return joining
  const { count, ready = [] } = keptVoters
  const readyFirst = joining.toSorted((a, b) => Number(ready.includes(b)) - Number(ready.includes(a)))
  return readyFirst.slice(0, Math.max(0, count - voters.length))
}
