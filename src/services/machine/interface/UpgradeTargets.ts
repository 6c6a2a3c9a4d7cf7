/** Lists the machines of a node that have versions. */
import { hostedBy } from "./HostedMachines.ts"
import type { Service } from "./MachineService.ts"
import type { Hosted } from "./NodeHooks.ts"
import type { UpgradeHooks } from "./UpgradeHooks.ts"

export interface Versioned extends Hosted {
  readonly versions: UpgradeHooks
}

export const versionedIn = (machine: Service): ReadonlyArray<Versioned> =>
  hostedBy(machine).all.flatMap((one) => {
    const versions = one.machine.nodeHooks?.versions
    return versions === undefined ? [] : [{ ...one, versions }]
  })

/**
 * Servers send each other a list of their machines, with a number for each name. A machine with
 * several versions adds an extra item, whose number is its newest version. Returns the name of that
 * item for the machine `name`.
 */
export const announcedName = (name: string): string => `titan/version/${name}`

export const announcedVersions = (machine: Service): Readonly<Record<string, number>> =>
  Object.fromEntries(
    versionedIn(machine).flatMap(({ name, versions: { newest } }) => newest > 1 ? [[announcedName(name), newest]] : [])
  )
