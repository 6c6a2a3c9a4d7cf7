/** Lists the user's state machines from the servers' statuses, so that no request is needed. */
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import type { OwnMachine } from "../../../services/status/OwnMachine.ts"

/**
 * Returns the machines as the leader reports them, because it runs the consumers and its limits
 * apply. Without the leader's status, uses that of this page's server.
 */
export const machinesOf = (view: ClusterView | undefined): ReadonlyArray<OwnMachine> => {
  const reportedBy = (server?: string | null) => view?.servers.find(({ id }) => id === server)?.status?.ownMachines
  return reportedBy(view?.leader) ?? reportedBy(view?.viewedFrom) ?? []
}
