/**
 * Remembers whether the state matched its schema when it was last written or read, so that the
 * server's status can show that. Logs a line when the answer changes.
 */
import * as Effect from "effect/Effect"
import { stuckLogAdvice, type UnfitState } from "../../status/UnfitState.ts"

const stored = "the state of a state machine does not fit its schema. Snapshots keep it as it is: "
  + "correct the value by a command, and take snapshots on all servers before you change apply"

const unstorable = "the state of a state machine cannot be stored, so all writes stop when the log is full: "
  + "remove the value by a command, and take snapshots on all servers before you change apply. "
  + `If the log is full already, ${stuckLogAdvice}`

export class UnfitReport {
  latest: UnfitState | undefined

  readonly observe = (found: UnfitState | undefined): Effect.Effect<void> =>
    Effect.suspend(() => {
      const isKnown = found?.isStorable === this.latest?.isStorable
      this.latest = found
      if (isKnown) return Effect.void
      if (found === undefined) return Effect.logInfo("the state of a state machine fits its schema again")
      const line = found.isStorable ? Effect.logWarning(stored) : Effect.logError(unstorable)
      return Effect.annotateLogs(line, { problem: found.problem })
    })
}
