/** Searches the seeds of a simulation for the finding that a canary expects. */

/** The number of seeds that have run, and the violation in the last one. */
interface Hunted {
  readonly runs: number
  readonly found?: Finding & { readonly seed: number }
}

export interface Finding {
  /** The violated property, or the title of the failed test. */
  readonly property: string
  readonly detail: string
}

/**
 * Runs seeds until one breaks the canary's property. A run ends at its first violation, so a bug
 * that breaks several properties may need another seed. `from` runs the seeds from the given one.
 */
export const search = (seeds: number, wanted: RegExp | undefined, from: (firstSeed: number) => Hunted) => {
  const findings: Array<Finding> = []
  let runs = 0
  while (runs < seeds) {
    const { found, runs: more } = from(runs + 1)
    runs += more
    if (found === undefined) break
    findings.push({ property: found.property, detail: `seed ${found.seed}: ${found.detail}` })
    if (wanted === undefined || wanted.test(found.property)) break
  }
  return { runs, findings }
}
