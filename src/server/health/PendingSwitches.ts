/**
 * Finds problems with the versions of users' state machines: a machine that doesn't run its newest
 * version yet, a version whose definition doesn't state its number in the field `version`, and a
 * state that is getting too large to convert.
 */
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { listed } from "../../services/text/Wording.ts"
import { type Finding, finding, problems } from "./Problems.ts"

/** A switch of a machine to its next version, which some server's program has. */
export interface Switch {
  readonly machine: string | undefined
  readonly running: number
  /** The members that lack the next version, are out of reach, or hold upgrades. */
  readonly waitsFor: ReadonlyArray<string>
  /** The members in `waitsFor` that hold upgrades. */
  readonly holders: ReadonlyArray<string>
  /** The reason why the switch was called off, unless the leader is about to try again. */
  readonly failure: string | undefined
}

type Versions = Pick<ServerStatus, "id" | "machineVersions" | "upgradesHeldBy">

/** Lists the switches that no server has applied yet, with the leader's details if it has any. */
export const findSwitches = (statuses: ReadonlyArray<Versions>, leaderId?: string): ReadonlyArray<Switch> => {
  const leaderLast = statuses.toSorted((a, b) => Number(a.id === leaderId) - Number(b.id === leaderId))
  const holders = leaderLast.at(-1)?.upgradesHeldBy ?? []
  const byMachine = Map.groupBy(leaderLast.flatMap(({ machineVersions = [] }) => machineVersions), (one) => one.machine)
  return [...byMachine].flatMap(([machine, all]) => {
    const running = Math.max(...all.map((one) => one.running))
    const ahead = all.findLast(({ newest }) => newest > running)
    if (ahead === undefined) return []
    const waitsFor = [...new Set([...ahead.waitsFor, ...holders])]
    const isCalledOff = waitsFor.length === 0 && ahead.retriesSoon !== true
    return { machine, running, waitsFor, holders, failure: isCalledOff ? ahead.failure : undefined }
  })
}

export const describeSwitch = ({ failure, holders, running, waitsFor }: Switch): string => {
  const held = holders.length === 0
    ? ""
    : ` (upgrades are held, so restart ${listed(holders)} without --hold-upgrades or TITAN_HOLD_UPGRADES)`
  const pending = waitsFor.length === 0 ? "is pending" : `is pending, and waits for ${listed(waitsFor)}${held}`
  return `the switch to version ${running + 1} ${failure === undefined ? pending : "was called off"}`
}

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

/** Finds the machines whose conversion would take most of some server's free heap, or more. */
export const largeStates = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Finding> => {
  const large = statuses.flatMap(({ id, limits = [] }) =>
    limits.flatMap(({ parts = [] }) => parts).flatMap(({ conversionPercent: percent = 0, name }) =>
      percent >= problems.conversionTight.threshold ? [{ id, name, percent }] : []
    )
  )
  return Array.from(Map.groupBy(large, ({ name }) => name), ([name, all]) => {
    const machine = name === "machine" ? "the state machine" : name.replace(/^machine:/, "")
    const value = Math.max(...all.map(({ percent }) => percent))
    return finding("conversionTight", all.map(({ id }) => id), { machine, value })
  })
}
