/**
 * Removes from a status what a limited token (one with rights to only parts of the data) may not
 * see: the other parts of the data, and the locations of backups and the archive.
 */
import * as Struct from "effect/Struct"
import * as Rights from "../../services/machine/interface/Rights.ts"
import type { Limit } from "../../services/status/Limit.ts"
import type { Status } from "../../services/status/NodeStatus.ts"
import type { OwnMachine } from "../../services/status/OwnMachine.ts"
import { type Difference, storeName, unnamed } from "../../services/status/StateComparison.ts"
import type { VersionStatus } from "../../services/status/VersionStatus.ts"
import { partLimitedBy } from "./QuotaLimits.ts"

const touches = (rights: Rights.Caller["rights"], part: Rights.Part | Rights.Problem): boolean =>
  !("problem" in part) && rights.some((right) => right.kind === "everything" || Rights.overlap(right, part))

const hiddenCause = "a limited token can't see the cause"

/** Hides the cause of a failure, because it may name buckets, paths and hosts. */
const withoutCause = <A extends { readonly problem?: string }>(report: A): A =>
  report.problem === undefined ? report : { ...report, problem: hiddenCause }

/**
 * Hides the errors of a state machine's consumers, which process its events. Those errors may quote
 * URLs that contain secrets.
 */
const withoutErrors = (machine: OwnMachine): OwnMachine => {
  const consumers = machine.consumers?.map((one) => one.error === undefined ? one : { ...one, error: hiddenCause })
  return consumers === undefined ? machine : { ...machine, consumers }
}

/** Hides why a conversion has failed, because the reason may quote the state. */
const withoutFailure = (versions: VersionStatus): VersionStatus =>
  versions.failure === undefined ? versions : { ...versions, failure: hiddenCause }

/**
 * Returns the status without the state machines, limits and quotas of data that the caller has no
 * right to.
 */
export const visibleStatus = (status: Status, { rights }: Rights.Caller): Status => {
  const { archive, backups, comparison, limits, machines, ownMachines } = status
  const isVisible = (machine: string): boolean => {
    const { kind, name } = Rights.partOfMachine(machine)
    return Rights.coverNamed(rights, "read", kind, name)
  }
  // If a limit belongs to a state machine, its name begins with the machine's name. Try the longest
  // machine name first, because one name can be the beginning of another.
  const longestFirst = (machines ?? []).map(({ name }) => name).toSorted((a, b) => b.length - a.length)
  const isShown = (limit: Limit): boolean => {
    const { name } = limit
    const limited = partLimitedBy(limit)
    if (limited !== undefined) return touches(rights, Rights.parsePart(limited))
    const owner = longestFirst.find((machine) => name.startsWith(`${machine}-`))
    return owner === undefined || isVisible(owner)
  }
  const masked = (all: ReadonlyArray<Difference>): ReadonlyArray<Difference> =>
    all.map(({ index, machine }) => ({
      index,
      machine: machine === storeName || isVisible(machine) ? machine : unnamed
    }))
  return {
    ...status,
    ...(archive && { archive: Struct.omit(withoutCause(archive), ["location"]) }),
    // This list is emptied, because its reports quote keys and values of the state.
    ...(status.unfitStates && { unfitStates: [] }),
    ...(status.machineVersions && {
      machineVersions: status.machineVersions.filter(({ machine }) => machine && isVisible(machine)).map(withoutFailure)
    }),
    ...(ownMachines && {
      ownMachines: ownMachines.filter(({ machine }) => machine && isVisible(machine)).map(withoutErrors)
    }),
    ...(backups && { backups: withoutCause(backups) }),
    ...(comparison && {
      comparison: { ...comparison, diverged: masked(comparison.diverged), disputed: masked(comparison.disputed) }
    }),
    ...(machines === undefined ? {} : { machines: machines.filter(({ name }) => isVisible(name)) }),
    ...(limits === undefined ? {} : { limits: limits.filter(isShown).map((limit) => Struct.omit(limit, ["parts"])) })
  }
}
