/**
 * Judges the run of a canary: it is caught only if the right check fails.
 */
import type { Canary, Check } from "./canaries.ts"

export interface Finding {
  /** The violated property, or the title of the failed test. */
  readonly property: string
  readonly detail: string
}

export interface Report {
  /** The number of seeds, states or tests up to the last finding. */
  readonly runs: number
  readonly findings: ReadonlyArray<Finding>
  /** A finding of the same seed, depth or tests without the bug. */
  readonly control?: Finding | undefined
  /** The seed that has shown the bug. */
  readonly seed?: number
  readonly isLoaded: boolean
}

export type Outcome =
  | { readonly _tag: "Reported"; readonly report: Report }
  /** The process ended without a report. The check itself failed, which proves nothing. */
  | { readonly _tag: "Crashed"; readonly detail: string }
  | { readonly _tag: "TimedOut"; readonly afterMs: number }
  | { readonly _tag: "Stale"; readonly occurrences: number }

export interface Verdict {
  readonly isCaught: boolean
  /** The violated property, or the reason why the canary is not caught. */
  readonly found: string
  /** The number of seeds, states or tests, if it was counted. */
  readonly needed: string
}

/** Texts of program errors and timeouts, which are not findings of a check. */
const fault = /\b(?:TypeError|ReferenceError|SyntaxError|RangeError)\b|\btimed out\b/

export const isExpected = (check: Check, { detail, property }: Finding): boolean =>
  check.property.test(property) && !fault.test(detail) && !fault.test(property)

const units = { simulation: "seeds", model: "states" } as const

const neededBy = (check: Check, { findings, runs }: Report): string =>
  check.caughtBy === "tests"
    ? `${findings.length} of ${runs} tests`
    : `${runs.toLocaleString("en")} ${units[check.caughtBy]}`

const textOf = ({ detail, property }: Finding): string => detail === "" ? property : `${property} (${detail})`

const survived = (found: string, needed = ""): Verdict => ({ isCaught: false, found, needed })

const judge = (canary: Canary, report: Report): Verdict => {
  const needed = neededBy(canary, report)
  if (!report.isLoaded) return survived(`not tested: the check does not load ${canary.file}`, needed)
  if (report.control !== undefined) return survived(`BROKEN without the bug: ${textOf(report.control)}`, needed)
  const [first] = report.findings
  if (first === undefined) return survived(`SURVIVED: no check fails with ${String(canary.property)}`, needed)
  const meant = report.findings.find((finding) => isExpected(canary, finding))
  if (meant !== undefined) return { isCaught: true, found: meant.property, needed }
  return survived(`found by the wrong check, not by ${String(canary.property)}: ${textOf(first)}`, needed)
}

export const verdict = (canary: Canary, outcome: Outcome): Verdict => {
  switch (outcome._tag) {
    case "Reported":
      return judge(canary, outcome.report)
    case "Crashed":
      return survived(`the check crashed: ${outcome.detail}`)
    case "TimedOut":
      return survived(`the check did not end within ${outcome.afterMs / 1000} s`)
    case "Stale":
      return survived(`stale: ${canary.file} contains its text ${outcome.occurrences} times instead of once`)
    default:
      return outcome satisfies never
  }
}
