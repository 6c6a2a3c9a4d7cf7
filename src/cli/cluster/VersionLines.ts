/**
 * Describes the versions of user-defined state machines for `titan status`: which version runs,
 * whether a switch is pending, and which older ones the application must keep in its code.
 */
import { describeSwitch, findSwitches } from "../../server/health/PendingSwitches.ts"
import type { VersionStatus } from "../../services/status/VersionStatus.ts"

export interface Server {
  readonly id: string
  /** The versions of each state machine on this server. Empty if the server has not answered. */
  readonly machineVersions: ReadonlyArray<VersionStatus>
  readonly upgradesHeldBy?: ReadonlyArray<string>
}

const named = (from: number, to: number): string => from === to ? `version ${from}` : `versions ${from} to ${to}`

const lineOf = (machine: string | undefined, servers: ReadonlyArray<Server>): string => {
  const of = ({ machineVersions }: Server) => machineVersions.find((one) => one.machine === machine)
  const all = servers.flatMap((server) => of(server) ?? [])
  const running = Math.max(...all.map((one) => one.running))
  const oldest = Math.min(...all.map((one) => one.oldest))
  const runs = `${machine ?? "the state machine"} runs version ${running}`
  if (oldest >= running) return runs
  const old = named(oldest, running - 1)
  const needing = servers.filter((server) => (of(server)?.needed ?? 1) < running).map(({ id }) => id)
  if (needing.length > 0) return `${runs}; keep ${old} until there is a newer snapshot on ${needing.join(" ")}`
  // Advise the operator to keep the versions that idempotency keys still need. A repeated call gets
  // the reply that is stored under its key, and only the version that wrote that reply can decode
  // it.
  const kept = Math.max(oldest, Math.min(...all.map((one) => one.neededByKeys ?? running)))
  if (kept === running) return `${runs}; ${old} can leave the program`
  const leaving = kept === oldest ? "" : `; ${named(oldest, kept - 1)} can leave the program`
  return `${runs}${leaving}; keep ${named(kept, running - 1)} until the idempotency keys of that time have expired`
}

/**
 * Returns a line for each machine with upgrades. `servers` must list all members, including those
 * that haven't answered, because any of them may still need an old version.
 */
export const versionLines = (servers: ReadonlyArray<Server>, leaderId?: string): ReadonlyArray<string> => {
  const machines = new Set(servers.flatMap(({ machineVersions }) => machineVersions.map(({ machine }) => machine)))
  const switches = findSwitches(servers, leaderId)
  return Array.from(machines, (machine) => {
    const pending = switches.filter((one) => one.machine === machine).map(describeSwitch)
    return [lineOf(machine, servers), ...pending].join("; ")
  })
}
