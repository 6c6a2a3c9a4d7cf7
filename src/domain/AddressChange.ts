/** Handles members that move to another address, but remain the same servers. */
import { type Configuration, type InForce, isMember, isSame, members } from "./Configuration.ts"
import type { NodeId } from "./NodeId.ts"

/** Returns the same members at their new addresses, or `before` itself if nothing changes. */
export const moved = (before: Configuration, addresses: ReadonlyMap<NodeId, string>): Configuration => {
  const next = {
    ...before,
    addresses: new Map([...before.addresses, ...[...addresses].filter(([id]) => isMember(before, id))])
  }
  return isSame(before, next) ? before : next
}

/**
 * Returns the members of both configurations that also belong to every configuration in between.
 * These ids were never removed and added again, so each still means the same server, even if its
 * address has changed. The result may be empty if a snapshot has replaced the log, because the
 * configurations in between are then unknown.
 */
export const membersThroughout = (before: InForce, after: InForce): ReadonlyArray<NodeId> => {
  const common = before.along.findLastIndex((one) => after.along.includes(one))
  const shared = before.along[common]
  if (shared === undefined) return []
  const between = [...before.along.slice(common), ...after.along.slice(after.along.indexOf(shared))]
  return members(after.latest).filter((id) => between.every(({ configuration }) => isMember(configuration, id)))
}
