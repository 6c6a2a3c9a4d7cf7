/**
 * Helpers for membership changes in tests. Requests go to n1, the leader.
 */
import type * as Configuration from "../../src/domain/Configuration.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import { PureCluster } from "./PureCluster.ts"
import type { Reply } from "./Servers.ts"

export const add = (id: NodeId, becomes: "Voter" | "Learner" = "Voter"): Configuration.Change => ({
  _tag: "Add",
  id,
  address: `http://${id}`,
  becomes
})
export const remove = (id: NodeId): Configuration.Change => ({ _tag: "Remove", id })
export const promote = (id: NodeId): Configuration.Change => ({ _tag: "Promote", id })
export const demote = (id: NodeId): Configuration.Change => ({ _tag: "Demote", id })

/** Returns a cluster of `size` servers that `n1` leads, with its no-op committed. */
export const leading = (size = 3, settings = {}) => {
  const voters = Array.from({ length: size }, (_, i) => `n${i + 1}`)
  const cluster = new PureCluster({ voters, settings })
  cluster.elect("n1")
  cluster.run(100)
  return cluster
}

/** Returns a cluster of three that `n1` leads. `n4` and `n5` are learners that have everything. */
export const leadingWithLearners = (settings = {}): PureCluster => {
  const cluster = leading(3, settings)
  for (const id of ["n4", "n5"]) {
    cluster.add(id)
    cluster.reconfigure("n1", add(id, "Learner"))
    cluster.run(500)
  }
  return cluster
}

/** Replaces two voters by `n4` and `n5`, which needs joint consensus. */
export const swap = [promote("n4"), promote("n5"), remove("n2"), remove("n3")]

export const configurationOf = (cluster: PureCluster, id: NodeId = "n1") => cluster.state(id).configuration.latest

export const votersOf = (cluster: PureCluster, id: NodeId = "n1") => configurationOf(cluster, id).voters

export const refusal = (reply: Reply | undefined): string =>
  reply?._tag !== "Refused"
    ? reply?._tag ?? "waits"
    : "reason" in reply.refusal
    ? reply.refusal.reason
    : reply.refusal._tag

/** Asks n1 for `changes`. Returns why they are refused, or that they wait, or are done. */
export const ask = (cluster: PureCluster, ...changes: ReadonlyArray<Configuration.Change>): string => {
  const request = cluster.reconfigure("n1", ...changes)
  return refusal(cluster.replies.get(request))
}

/** Lets time pass until the new server `id` has installed its first snapshot. */
export const untilSnapshot = (cluster: PureCluster, id: NodeId): void => {
  for (let i = 0; i < 1000 && cluster.state(id).log.lastIndex === 0; i++) cluster.run(1)
  if (cluster.state(id).log.lastIndex === 0) throw new Error(`${id} got no snapshot`)
}
