/** Lists the user's state machines from the servers' statuses, so that no request is needed. */
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import type { OwnMachine } from "../../../services/status/OwnMachine.ts"

/**
 * Returns the machines from the leader's status, or else from the status of this page's server. The
 * leader's status is preferred because the leader runs the machines' event consumers, and enforces
 * the limits on their backlogs.
 */
export const machinesOf = (view: ClusterView | undefined): ReadonlyArray<OwnMachine> => {
  const reportedBy = (server?: string | null) => view?.servers.find(({ id }) => id === server)?.status?.ownMachines
  return reportedBy(view?.leader) ?? reportedBy(view?.viewedFrom) ?? []
}
