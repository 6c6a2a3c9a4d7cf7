/**
 * Converts a `ClusterView`, the report on the cluster that the dashboard receives, into the input
 * of the health checks. The dashboard shares these checks with `titan status`.
 */
import type { ClusterAnswers, Found } from "../../../server/health/ClusterHealth.ts"
import type { ClusterView, ServerView } from "../../../server/ui/Protocol.ts"
import { explanation } from "../../../services/errors/Obstacle.ts"
import type { ServerStatus } from "../../../services/status/ServerStatus.ts"

const answerOf = ({ obstacle, problem, status }: ServerView): Found["answer"] => {
  if (problem !== null) return explanation(problem, obstacle)
  return status === null ? { reason: "has not answered yet", obstacle: "Pending" } : { status }
}

export const toFound = (server: ServerView): Found => ({
  id: server.id,
  url: server.url ?? undefined,
  member: server.member ?? undefined,
  answer: answerOf(server)
})

/** Returns the status of every server that answers now. */
export const answering = ({ servers }: ClusterView): ReadonlyArray<ServerStatus> =>
  servers.flatMap(({ problem, status }) => problem === null && status !== null ? [status] : [])

export const toAnswers = (view: ClusterView): ClusterAnswers => ({
  viewedFrom: view.viewedFrom,
  servers: view.servers.map(toFound),
  leader: answering(view).find(({ id, role }) => id === view.leader && role === "Leader")
})
