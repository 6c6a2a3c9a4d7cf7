/** Lists the machines of a node that have versions, alone or beside the store. */
import { identity } from "effect/Function"
import type { MachineClock } from "../encoding/TimeEntries.ts"
import type { UpgradeHooks } from "./UpgradeHooks.ts"

export interface Versioned extends Pick<MachineClock, "addressed" | "commandIn"> {
  /** Is empty for a machine that runs alone. */
  readonly name: string
  readonly versions: UpgradeHooks
  readonly isOpen: () => boolean
  /** Returns true from a switch until the log has the schema of the new commands. */
  readonly isUndeclared?: () => boolean
}

interface Machine {
  readonly nodeHooks?: { readonly versions?: UpgradeHooks; readonly versionedMachines?: ReadonlyArray<Versioned> }
}

export const versionedIn = ({ nodeHooks }: Machine): ReadonlyArray<Versioned> =>
  nodeHooks?.versions === undefined
    ? nodeHooks?.versionedMachines ?? []
    : [{ name: "", versions: nodeHooks.versions, isOpen: () => true, addressed: identity, commandIn: identity }]

/** Servers announce a machine's newest version among their machines, under this name. */
export const announcedName = (name: string): string => `titan/version/${name}`

export const announcedVersions = (machine: Machine): Readonly<Record<string, number>> =>
  Object.fromEntries(
    versionedIn(machine).flatMap(({ name, versions: { newest } }) => newest > 1 ? [[announcedName(name), newest]] : [])
  )
