/**
 * Keeps the cluster at `Settings.keepVoters` voters, if that option is set. A server that joins
 * beyond that number stays a learner, called a spare. The leader gives a spare the place of a voter
 * that has been silent for `replaceAfterMs`, and removes a learner that has been silent for as
 * long. `Silences.ts` measures those times.
 *
 * This file says which changes are due. `Membership.ts` makes them, with the same checks as for an
 * operator's changes. No voter is removed without a replacement.
 */
import type * as Configuration from "./Configuration.ts"
import type { NodeId } from "./NodeId.ts"
import { hasDiverged, type LeaderState, type NodeState } from "./NodeState.ts"
import * as Silences from "./Silences.ts"

/**
 * Returns those of `ids` that have been silent for too long, beginning with the longest silence.
 */
const overdue = (state: LeaderState, ids: ReadonlyArray<NodeId>): ReadonlyArray<NodeId> => {
  const { settings } = state
  const silentMs = (id: NodeId): number => Silences.msOf(state, id) ?? 0
  return ids.filter((id) => silentMs(id) >= settings.replaceAfterMs).toSorted((a, b) => silentMs(b) - silentMs(a))
}

/**
 * Returns true if the cluster has the number of voters that `keepVoters` asks for. Learners then
 * wait as spares instead of being promoted.
 */
export const hasAllVoters = ({ configuration, settings: { keepVoters } }: NodeState): boolean =>
  keepVoters > 0 && configuration.latest.voters.length >= keepVoters

/**
 * Returns true if a learner that has caught up may become an additional voter. It may not while a
 * silent voter is due to be replaced, because replacing that voter lets the cluster tolerate more
 * failures than adding one does.
 */
export const mayAddVoter = (state: LeaderState): boolean =>
  !hasAllVoters(state) && overdue(state, state.configuration.latest.voters).length === 0

/**
 * Returns the learners that may get a vote, the best one first. Learners that were added as read
 * replicas are not in `joining`, so they never get one.
 *
 * A spare that is cut off from a working voter comes last, because those two could not elect a
 * leader together. It is still better than a silent voter.
 */
export const candidates = (state: LeaderState): ReadonlyArray<NodeId> => {
  const { joining, voters } = state.configuration.latest
  const { cuts = [], failingDisks = [] } = state.role.troubles ?? {}
  const working = voters.filter((id) => Silences.msOf(state, id) === undefined)
  const countCuts = (spare: NodeId): number =>
    working.filter((voter) => cuts.some((pair) => pair.includes(spare) && pair.includes(voter))).length
  return joining.filter((id) => !failingDisks.includes(id)).toSorted((a, b) => countCuts(a) - countCuts(b))
}

/** Returns the changes that are due, in the order in which the leader tries them. */
export const dueChanges = (state: LeaderState): ReadonlyArray<ReadonlyArray<Configuration.Change>> => {
  const { learners, voters } = state.configuration.latest
  const spares = candidates(state).filter((id) => !hasDiverged(state, id))
  const replacements = overdue(state, voters).flatMap((silent) =>
    spares.map((spare) => [{ _tag: "Promote", id: spare }, { _tag: "Remove", id: silent }] as const)
  )
  return [...replacements, ...overdue(state, learners).map((id) => [{ _tag: "Remove", id }] as const)]
}

/**
 * Returns the member that this leader has removed by itself since the configuration `before`, and
 * the spare that replaces it, if any. Returns `undefined` while `role.reconfiguring` has a request,
 * because the change is then an operator's.
 */
export const ownChange = (
  before: Configuration.Configuration,
  { configuration: { latest }, role }: LeaderState
): { readonly removed: NodeId; readonly spare: NodeId | undefined } | undefined => {
  if (role.reconfiguring.length > 0) return undefined
  const remaining = new Set([...latest.voters, ...latest.learners])
  const removed = [...before.voters, ...before.learners].find((id) => !remaining.has(id))
  return removed === undefined ? undefined : { removed, spare: latest.voters.find((id) => !before.voters.includes(id)) }
}
