/** Ends a run that has steps: waits for those that still run, and reopens failures. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { briefly } from "../../../kv/client/ShutdownDeadline.ts"
import { overlapMs, unfinishedMs } from "../../model/Limits.ts"
import { ownFailure } from "../../model/StepRecords.ts"
import { released } from "../HeldJobs.ts"
import type { JobSteps } from "./calls/JobSteps.ts"
import { thrownBy } from "./records/StoredErrors.ts"

/** Makes an effect interruptible by the worker. */
export type Restore = <A, S>(work: Effect.Effect<A, never, S>) => Effect.Effect<A, never, S>

/** Waits for running steps. After a failure, the next attempt would run beside them. */
const drain = Effect.fnUntraced(function*(run: JobSteps, isFailed: boolean) {
  const atMost = (ms: number) =>
    Effect.timeoutOption(run.isDrained.await, Math.max(0, Math.min(ms, run.limitAtMs - run.clock.elapsedMs)))
  yield* atMost(isFailed ? unfinishedMs : overlapMs)
  if (!isFailed || run.isDrained.isOpen()) return
  run.host.abort()
  const stopped = yield* atMost(unfinishedMs)
  if (stopped._tag === "Some" || run.clock.elapsedMs >= run.limitAtMs) return
  yield* Effect.logWarning(
    `${run.title} has failed, but waits for a step that does not stop; pass job.signal to the step's work, or set a timeLimit`
  )
  yield* atMost(Infinity)
})

const warnOfIgnored = (run: JobSteps): Effect.Effect<void> =>
  Effect.forEach(run.host.ignored(), (error) => {
    const name = run.failed.get(error)
    const step = name === undefined ? "a step" : `step ${JSON.stringify(name)}`
    return Effect.logWarning(`${step} of ${run.title} has failed, but the work has never awaited it`, error)
  }, { discard: true })

const warnOfKept = ({ root, title }: JobSteps): Effect.Effect<void> => {
  const name = root.failures.replayed.at(-1)
  return name === undefined ? Effect.void : Effect.logWarning(
    `${title} has failed without running a step, and the caught error of step ${
      JSON.stringify(name)
    } stays; to run that step again, pass its error as the cause of yours, or call retryStep`
  )
}

/** Ends the steps after the work has ended with `exit`, or was interrupted without one. */
export const endSteps = Effect.fnUntraced(
  function*(run: JobSteps, exit: Exit.Exit<unknown, unknown> | undefined, restore: Restore) {
    const cause = exit !== undefined && Exit.isFailure(exit) ? exit.cause : undefined
    run.root.sequencer.close()
    if (cause !== undefined) run.root.failures.noteThrown(cause)
    for (const part of run.root.failures.missed) {
      yield* run.worker.steps.warnOnce(
        `has looked at ${part} of a step's stored error, which lacks it; list the error's class in the worker's option errors, or decide inside the step and throw a plain error`
      )
    }
    const isOwnEnd = exit !== undefined && run.suspension === undefined
    if (isOwnEnd && run.root.failures.mayBeMisread) {
      // A result that may rest on a misread error must not complete the job.
      const checked = yield* Effect.exit(
        restore(Effect.orDie(run.restartIfMisread(run.root.failures, cause ?? Cause.empty)))
      )
      if (Exit.isFailure(checked)) run.suspension = released
    }
    const runsAgain = cause !== undefined || run.suspension === released
    if (!run.isDrained.isOpen()) yield* Effect.exit(restore(drain(run, runsAgain)))
    // The worker has stopped or lost the job while it waited.
    if (runsAgain && !run.isDrained.isOpen()) run.host.abort()
    if (isOwnEnd) yield* warnOfIgnored(run)
    if (runsAgain || run.suspension !== undefined) run.journal.keep()
  }
)

/**
 * Lets the steps run again with which an attempt has failed. Returns false if that is refused.
 * The next attempt then gets the same errors, and reopens them.
 */
export const reopen = (run: JobSteps, cause: Cause.Cause<unknown>, isForGood: boolean, restore: Restore) => {
  const { failures, sequencer } = run.root
  const hasSlowCalls = sequencer.writer.hasSlowCalls || sequencer.timeline?.hasSlowCalls === true
  const isOwn = !failures.isFromStep(cause)
  const isStuck = isOwn && !sequencer.writer.hasAppended
  const isTimeout = [...thrownBy(cause)].some((error) => Object(error).name === "TimeoutError")
  // The work may have failed because a timer has won against a step, as it would in each replay.
  const liftsTimers = hasSlowCalls && isOwn && (isStuck || isForGood || isTimeout)
  const write = Effect.isSuccess(Effect.all([
    failures.reopen(cause, isForGood, run.host.ignored()),
    liftsTimers ? run.journal.replace([], new Map([[ownFailure, ""]])) : Effect.void,
    isStuck ? warnOfKept(run) : Effect.void
  ]))
  const hurry = () =>
    run.job.isLost === true ? Effect.void : briefly(run.queue.store, Effect.interruptible(Effect.asVoid(write)))
  return Effect.catchCause(
    Effect.onInterrupt(restore(write), hurry),
    (ended) => Effect.succeed(Cause.hasInterruptsOnly(ended))
  )
}
