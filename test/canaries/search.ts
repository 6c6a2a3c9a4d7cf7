/** Searches the seeds of a simulation for the finding that a canary expects. */
import type { Check } from "./canaries.ts"
import { type Finding, isExpected, type Report } from "./verdict.ts"

/**
 * Runs the stored seed, and then the seeds from 1, until one breaks the canary's property. A run
 * ends at its first violation, so a bug that breaks several properties may need another seed.
 */
export const search = (
  check: Check,
  { seedsMax, stored = 1 }: { readonly seedsMax: number; readonly stored: number | undefined },
  run: (seed: number) => Finding | undefined
): Pick<Report, "findings" | "runs" | "seed"> => {
  const findings: Array<Finding> = []
  let runs = 0
  for (const seed of new Set([stored, ...Array.from({ length: seedsMax }, (_, i) => i + 1)])) {
    const found = run(seed)
    runs++
    if (found === undefined) continue
    findings.push({ property: found.property, detail: `seed ${seed}: ${found.detail}` })
    if (isExpected(check, found)) return { runs, findings, seed }
  }
  return { runs, findings }
}
