/**
 * Lets a new leader declare the schema of its commands before the first of them, if other servers
 * need that (`CommandGuard.ts`), and keeps commands that it can't read out of the log.
 */
import type { Schemas } from "../../machine/compatibility/StartupCheck.ts"
import type { Source } from "./OwnEntries.ts"

export const make = ({ guard, refusalOf }: Schemas): Source => {
  let declaredTerm = 0
  let declaredVersion = guard?.version
  return {
    entriesDue: ({ term }) =>
      (term !== declaredTerm || guard?.version !== declaredVersion) && guard?.isUnsure === true
        ? [{ bytes: guard.declaration }]
        : [],
    onAppended: ({ term }) => {
      declaredTerm = term
      declaredVersion = guard?.version
    },
    refusalOf
  }
}
