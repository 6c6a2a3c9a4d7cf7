/** Computes the configurations that follow from changes to the members (thesis §4, paper §6). */
import { addressProblem } from "./Address.ts"
import { type Change, type Configuration, isSame, members, problem } from "./Configuration.ts"
import type { NodeId } from "./NodeId.ts"

/** Maximum number of changes that a client can request at once. */
export const changesMax = 64

/** Removes the addresses of servers that are not members. */
const pruned = (configuration: Configuration): Configuration => {
  const all = members(configuration)
  const addresses = new Map([...configuration.addresses].filter(([id]) => all.includes(id)))
  return { ...configuration, addresses }
}

/**
 * Returns C_new, which follows C_old,new (paper §6): the same configuration without the outgoing
 * voters.
 */
export const left = (joint: Configuration): Configuration => pruned({ ...joint, outgoing: [] })

const without = (ids: ReadonlyArray<NodeId>, id: NodeId): ReadonlyArray<NodeId> => ids.filter((one) => one !== id)

const having = (ids: ReadonlyArray<NodeId>, id: NodeId): ReadonlyArray<NodeId> => ids.includes(id) ? ids : [...ids, id]

const withAdded = (before: Configuration, { address, becomes, id }: Extract<Change, { _tag: "Add" }>) => {
  const known = before.addresses.get(id)
  const problem = address === undefined || address === known ? undefined : addressProblem(address)
  if (problem !== undefined) return problem
  if (address !== undefined && known !== undefined && known !== address) {
    return `${id} is a member already, at ${known}: two members never share an id, so give a new one an id of its own, or remove ${id} first. If ${id} itself has moved, start it there with its data `
      + `and its new URL (--peer ${id}=${address}), and the cluster takes that over by itself`
  }
  const isVoter = before.voters.includes(id)
  return {
    ...before,
    learners: isVoter ? before.learners : having(before.learners, id),
    // Adding a learner again as a learner cancels its promotion.
    joining: becomes === "Voter" && !isVoter ? having(before.joining, id) : without(before.joining, id),
    addresses: address === undefined ? before.addresses : new Map(before.addresses).set(id, address)
  }
}

const changed = (before: Configuration, change: Change): Configuration | string => {
  const { id } = change
  const { joining, learners, voters } = before
  switch (change._tag) {
    case "Add":
      return withAdded(before, change)
    case "Promote":
      if (voters.includes(id)) return before
      return learners.includes(id)
        ? { ...before, voters: [...voters, id], learners: without(learners, id), joining: without(joining, id) }
        : `${id} is no member: add it first`
    case "Demote":
      if (learners.includes(id)) return { ...before, joining: without(joining, id) }
      return voters.includes(id)
        ? { ...before, voters: without(voters, id), learners: [...learners, id] }
        : `${id} is no member`
    case "Remove":
      return pruned({
        ...before,
        voters: without(voters, id),
        learners: without(learners, id),
        joining: without(joining, id)
      })
    default:
      return change satisfies never
  }
}

/**
 * Applies the changes, in order, to a configuration that is not joint. Returns the result, or a
 * sentence that explains why it is not valid.
 */
export const after = (before: Configuration, changes: ReadonlyArray<Change>): Configuration | string => {
  let next = before
  const ids = changes.map(({ id }) => id)
  const twice = ids.find((id, i) => ids.indexOf(id) !== i)
  // Refuse two changes of one id. Removing an id and adding it again brings in a different server.
  // If both happened in one step, the cluster could not tell the new server's disk from the old
  // one's.
  if (twice !== undefined) return `${twice} is changed twice at once: make one change after the other`
  for (const change of changes) {
    const made = changed(next, change)
    if (typeof made === "string") return made
    next = made
  }
  return isSame(next, before) ? before : problem(next) ?? next
}

/**
 * Returns how many voters differ between two configurations.
 *
 * A simple change adds or removes at most one voter (thesis §4.1). A larger change requires joint
 * consensus.
 */
export const votersMoved = (before: Configuration, next: Configuration): number =>
  before.voters.filter((id) => !next.voters.includes(id)).length
  + next.voters.filter((id) => !before.voters.includes(id)).length

/**
 * Returns C_old,new (paper §6): `next`, with the voters of `before` as a second group that must
 * agree. The result keeps the addresses of those outgoing voters.
 */
export const joint = (before: Configuration, next: Configuration): Configuration =>
  pruned({ ...next, outgoing: before.voters, addresses: new Map([...before.addresses, ...next.addresses]) })
