/** Stops a workflow whose handler has returned or thrown before it has made all recorded calls. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { released } from "../../HeldJobs.ts"
import { Declined, RetryLater } from "../../JobErrors.ts"
import { find } from "../../RetryBackoff.ts"
import type { JobSteps } from "../calls/JobSteps.ts"
import * as History from "../records/History.ts"
import type { Restore } from "./Failures.ts"

export const stopIfEarly = Effect.fnUntraced(
  function*(run: JobSteps, exit: Exit.Exit<unknown, unknown>, restore: Restore) {
    const { journal, root: { sequencer } } = run
    sequencer.close()
    // These errors hand the job back themselves.
    const isPostponed = Exit.isFailure(exit) && (find(exit.cause, RetryLater) ?? find(exit.cause, Declined))
    if (isPostponed || run.suspension !== undefined) return
    if (sequencer.timeline === undefined) {
      // The read outlasts outages. It fails if the job is lost, or can't have steps.
      const read = yield* Effect.exit(restore(Effect.ignore(journal.refresh())))
      if (Exit.isFailure(read)) run.suspension = released
    }
    const timeline = sequencer.timeline ?? History.read(journal.records).get("")
    const expected = [...timeline?.required ?? []].find((call) => !sequencer.hasBegun(call))
    if (expected !== undefined) yield* run.markStuck(expected, undefined)
  }
)
