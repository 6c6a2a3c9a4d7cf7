/**
 * Finds problems with the versions of users' state machines: a machine that doesn't run its newest
 * version yet, and a version whose definition doesn't state its number in the field `version`.
 */
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { type Finding, finding } from "./Problems.ts"

/**
 * Finds the state machines that have not switched to their newest version. If the leader reports
 * the pending switch, its details are used. Otherwise they come from another server, since the
 * leader's program may not have that version yet.
 */
export const pendingSwitches = (statuses: ReadonlyArray<ServerStatus>, leaderId?: string): ReadonlyArray<Finding> => {
  const pending = statuses
    .toSorted((a, b) => Number(a.id === leaderId) - Number(b.id === leaderId))
    .flatMap(({ machineVersions = [] }) => machineVersions.filter(({ newest, running }) => running < newest))
  const byMachine = new Map(pending.map((one) => [one.machine ?? "the state machine", one]))
  const findings: Array<Finding> = []
  for (const [machine, { failure, oldest, running, waitsFor }] of byMachine) {
    const value = running + 1
    if (failure !== undefined) findings.push(finding("switchFailed", [], { machine, value, detail: ` (${failure})` }))
    if (waitsFor.length === 0) continue
    findings.push(finding(running < oldest ? "beginningWaits" : "switchWaits", waitsFor, { machine, value }))
  }
  return findings
}

export const unnumberedVersions = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Finding> => {
  const all = statuses.flatMap(({ machineVersions = [] }) => machineVersions)
    .flatMap(({ machine = "the state machine", unnumbered }) => unnumbered ? [[machine, unnumbered] as const] : [])
  return Array.from(new Map(all), ([machine, value]) => finding("versionUnnumbered", [], { machine, value }))
}
