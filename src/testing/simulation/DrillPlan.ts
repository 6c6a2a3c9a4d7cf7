/**
 * Decides which runs end with a *drill*, which checks that the cluster survives as many failures as
 * `titan status` promises (`FailureDrill.ts`).
 */
import type { Settings } from "../../domain/Settings.ts"
import type { TestedLayers } from "../cluster/ClusterOptions.ts"
import { Draws } from "../Draws.ts"
import type { Kind } from "./Faults.ts"

export interface Drill {
  /**
   * The drill's number. A rerun includes the drill only if the option `keep` lists this number,
   * just as with a fault. The number is higher than all other numbers of the run.
   */
  readonly number: number
  /**
   * The seed for the drill's faults and requests. They can't be planned ahead, because they depend
   * on the voters at the end of the run.
   */
  readonly seed: number
}

const ratio = 0.2

const neededKinds: ReadonlyArray<Kind> = ["SlowDisk", "Crash"]

/**
 * Decides whether a run has a drill. It uses its own random generator, so that the run is the same
 * with and without the drill, up to the moment when the drill begins.
 */
export const drawDrill = (
  seed: number,
  number: number,
  { kinds = neededKinds, settings, storage }: TestedLayers & {
    readonly kinds?: ReadonlyArray<Kind>
    readonly settings?: Partial<Settings>
  }
): Drill | undefined => {
  // Skip the drill with a user's own storage, because the simulation can't slow that down.
  if (storage !== undefined || !neededKinds.every((kind) => kinds.includes(kind))) return undefined
  // Skip the drill with `keepVoters`. The drill needs a fixed set of voters, but with that setting
  // the leader would replace the voters that the drill crashes.
  if ((settings?.keepVoters ?? 0) > 0) return undefined
  const draws = new Draws(Math.imul(seed, 0x2c1b3c6d) ^ 0x297a2d39)
  return draws.happens(ratio) ? { number, seed: draws.below(2 ** 32) } : undefined
}
