/**
 * Checks that a server and the cluster that adds it can accept each other. A server that has data
 * of another cluster can't join, because the two logs contradict each other.
 */
import { lostDataAdvice } from "../../layers/peer/LostData.ts"
import * as ClusterHealth from "../../server/health/ClusterHealth.ts"
import { hasDiagnosis } from "../../services/errors/ReleasedTexts.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { CommandFailed, failed } from "../ExitCodes.ts"
import * as ClusterChanges from "./ClusterChanges.ts"

/** Example: `another cluster, 4802a96fdc480826, with the voters n2 n3`. */
const describeCluster = ({ clusterId, configuration: { voters } }: ServerStatus): string =>
  `another cluster, ${clusterId}, with the voters ${voters.join(" ")}`

export const isVoter = (leader: ServerStatus, id: string): boolean =>
  leader.members.some((member) => member.id === id && member.role === "voter")

/** Tells the operator how to get `id` into the cluster of `leader`. */
const advice = (leader: ServerStatus, id: string): string => {
  if (isVoter(leader, id)) return `The cluster has a voter ${id} already. ${lostDataAdvice(id)}`
  const url = leader.members.find((member) => member.id === leader.id)?.url ?? "URL"
  return `If you do not need its data, stop ${id}, delete its data directory, and start it with --join ${url} and only its own URL in --peer`
}

/**
 * Only a server with data is tied to its cluster. With an empty log, it adopts the cluster id of
 * the cluster that adds it.
 */
const hasData = (server: ServerStatus): boolean => server.lastLogIndex > 0

/**
 * Returns an error if the cluster ids show that `server` can't be added to the cluster of `leader`.
 */
export const checkCluster = (leader: ServerStatus, server: ServerStatus): CommandFailed | undefined =>
  leader.clusterId === server.clusterId || !hasData(server)
    ? undefined
    : ClusterChanges.refused(
      `${server.id} was not added: it belongs to ${describeCluster(server)}. ${advice(leader, server.id)}`
    )

/** Returns true if `id` has answered the leader. */
export const isHeard = (leader: ServerStatus, id: string): boolean =>
  ClusterHealth.contactAgeMs(leader, id) !== undefined

/** Returns the reason if the leader or `id` has refused the other's calls. */
const refusalReason = ({ peers = [] }: ServerStatus, id: string): string | undefined =>
  peers.find((peer) => peer.id === id && peer.problem === "Unwanted")?.reason ?? undefined

/**
 * Returns true if the server `id` belongs to a different cluster that has the same cluster id as
 * the leader's. Unlike some other refusals between servers, this one is permanent, so callers need
 * not wait for it to end.
 */
export const isInOtherCluster = ({ peers = [] }: ServerStatus, id: string): boolean =>
  peers.some((peer) => peer.id === id && peer.problem === "Unwanted" && hasDiagnosis(peer, "SameClusterId"))

/**
 * Returns an error for the operator if `id` was added but it and the cluster refuse each other.
 * `server` is the status of `id`, if it answers.
 */
export const acceptanceProblem = (
  leader: ServerStatus,
  id: string,
  server: ServerStatus | undefined
): CommandFailed | undefined => {
  const reason = refusalReason(leader, id)
  if (reason === undefined) return undefined
  const why = isInOtherCluster(leader, id)
    ? `it belongs to ${server === undefined ? "another cluster of the same id" : describeCluster(server)}. ${
      advice(leader, id)
    }`
    : reason
  return new CommandFailed({
    exitCode: failed,
    message: `${id} was added and cannot join: ${why}. To remove it again: titan member remove ${id}`,
    tag: "NotJoined"
  })
}
