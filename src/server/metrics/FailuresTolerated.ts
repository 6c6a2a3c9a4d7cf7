/** Counts the voters that may still fail, from the status of the leader alone. */
import type { Status } from "../../services/status/NodeStatus.ts"
import { faultTolerance } from "../../services/status/ServerStatus.ts"
import { isStoring } from "../health/ClusterHealth.ts"
import { findPairs, spareDespite } from "../health/RefusedPairs.ts"

const silentMs = 5000

/** Returns `undefined` unless the server leads. */
export const failuresTolerated = ({ status }: { readonly status: Status }): number | undefined => {
  const { configuration: { learners, voters }, followers, id, role } = status
  if (role !== "Leader") return undefined
  const heard = new Set(followers.flatMap(({ contactAgeMs = Infinity, id }) => contactAgeMs <= silentMs ? [id] : []))
  const active = voters.filter((voter) =>
    (voter === id || heard.has(voter)) && isStoring(status, voter) && !status.withoutMemory?.includes(voter)
  )
  return Math.max(0, spareDespite(findPairs([status], active), active.length - faultTolerance(voters, learners).quorum))
}
