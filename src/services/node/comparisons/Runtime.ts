/**
 * Names the versions of Effect and Node for messages about states that differ. Servers with
 * different versions may decode a command or round a number differently, so this can be the cause.
 */
import * as Version from "effect/Version"
import type { Report } from "./ComparisonVerdict.ts"

export const current = (): string => `Effect ${Version.getCurrentVersion()} on Node ${process.versions.node}`

export const mayBeCause = "Another version of Effect or Node may decode the same command differently, or give "
  + "another last digit for **, Math.pow, Math.exp, Math.log, Math.sin and the like (docs/machine.md#implement-it)"

/**
 * Returns a sentence that names each server's versions as a possible cause of a difference, or
 * `undefined` if all have the same.
 */
export const describeMixed = (
  ownId: string,
  given: ReadonlyArray<Pick<Report, "id" | "runtime">>
): string | undefined => {
  const reports = given.map(({ id, runtime }) => ({ id, runtime: id === ownId ? current() : runtime }))
  if (new Set(reports.map(({ runtime }) => runtime)).size <= 1) return undefined
  const all = reports.map(({ id, runtime }) => `${id} has ${runtime}`)
  return `${mayBeCause}: ${all.toSorted().join(", ")}`
}
