/** Converts the view that a server sends into the form that `titan status` judges. */
import type { ClusterView, ServerView } from "../../../layers/ui/Protocol.ts"
import { reasons } from "../../../services/health/Availability.ts"
import type { ClusterAnswers, Found } from "../../../services/status/ClusterHealth.ts"
import type { ServerStatus } from "../../../services/status/ServerStatus.ts"

export const toFound = ({ id, member, problem, status, url }: ServerView): Found => ({
  id,
  url: url ?? undefined,
  member: member ?? undefined,
  answer: problem === null && status !== null ? { status } : { reason: problem ?? reasons.pending }
})

/** Returns the status of every server that answers now. */
export const answering = ({ servers }: ClusterView): ReadonlyArray<ServerStatus> =>
  servers.flatMap(({ problem, status }) => problem === null && status !== null ? [status] : [])

export const toAnswers = (view: ClusterView): ClusterAnswers => ({
  viewedFrom: view.viewedFrom,
  servers: view.servers.map(toFound),
  leader: answering(view).find(({ id, role }) => id === view.leader && role === "Leader")
})
