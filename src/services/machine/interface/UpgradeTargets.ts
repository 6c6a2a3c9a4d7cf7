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
 * Servers tell each other which machines they have, each with a number. Returns the name of the
 * extra item in that list whose number is the newest version of the machine `name`.
 */
export const announcedName = (name: string): string => `titan/version/${name}`

export const announcedVersions = (machine: Service): Readonly<Record<string, number>> =>
  Object.fromEntries(
    versionedIn(machine).flatMap(({ name, versions: { newest } }) => newest > 1 ? [[announcedName(name), newest]] : [])
  )
