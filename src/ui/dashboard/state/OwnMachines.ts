/** Lists the user's state machines from the servers' statuses, so that no request is needed. */
import { describeSwitch, findSwitches } from "../../../server/health/PendingSwitches.ts"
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

/** Returns a machine's version, followed by the state of its switch if one is pending. */
export const versionText = (view: ClusterView | undefined, { machine, version }: OwnMachine): string | undefined => {
  const statuses = view?.servers.flatMap(({ status }) => status ?? []) ?? []
  const pending = findSwitches(statuses, view?.leader ?? undefined).find((one) => one.machine === machine)
  return pending === undefined ? version?.toString() : `${pending.running}; ${describeSwitch(pending)}`
}
