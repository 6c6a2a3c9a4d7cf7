/** Ends a *run*, one execution of a job's handler, and waits for its unfinished steps. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { messageOf } from "../../../../support/Properties.ts"
import { overlapMs, unfinishedMs } from "../../model/Limits.ts"
import { released } from "../HeldJobs.ts"
import { Unrecoverable } from "../JobErrors.ts"
import { afterFailure } from "../RetryBackoff.ts"
import type { JobSteps } from "./calls/JobSteps.ts"
import type { Restore } from "./order/Failures.ts"

/**
 * Waits for the steps that still run. After a failure it waits longer, so that they don't overlap
 * with the next attempt.
 */
const drain = Effect.fnUntraced(function*(run: JobSteps, isFailed: boolean) {
  const atMost = (ms: number) =>
    Effect.timeoutOption(run.isDrained.await, Math.max(0, Math.min(ms, run.limitAtMs - run.clock.elapsedMs)))
  yield* atMost(isFailed ? unfinishedMs : overlapMs)
  if (!isFailed || run.isDrained.isOpen()) return
  run.host.abort()
  // Don't wait any longer if a step or wait has ended the run through `JobSteps.fail`. That call
  // never returns, so another step that awaits it would never end.
  if (run.hasFailed) return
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

/**
 * Fails a workflow whose handler has returned without seeing that a step has failed, as after a
 * forgotten `await`. A handler that has got the error of another step may skip parallel ones on
 * purpose, so its job completes.
 */
const failIfUnaware = Effect.fnUntraced(function*(run: JobSteps) {
  const [first] = run.failed
  if (!run.rules.hidesOwnErrors || first === undefined || run.hasSeenFailure) return
  const [error, name] = first
  const problem = `step ${JSON.stringify(name)} has failed, but the handler has never awaited it: ${messageOf(error)}. `
    + "Await the step, or give it a catch if the job may complete without it"
  run.suspension = yield* afterFailure(run.queue, run.job.header, run.options, Cause.fail(new Unrecoverable(problem)))
  run.hasFailed = true
})

/**
 * Finishes a run. It gives the steps that still run some time to end (`drain`), and aborts the
 * remaining ones if the run has failed, is stuck, or has released its job. `exit` is the handler's
 * result, or `undefined` if the handler was interrupted.
 */
export const endSteps = Effect.fnUntraced(
  function*(run: JobSteps, exit: Exit.Exit<unknown, unknown> | undefined, restore: Restore) {
    const cause = exit !== undefined && Exit.isFailure(exit) ? exit.cause : undefined
    run.root.sequencer.close()
    const isOwnEnd = exit !== undefined && run.suspension === undefined
    yield* run.root.failures.afterRun?.(exit, restore) ?? Effect.void
    const isStuck = run.suspension?._tag === "Stuck"
    const runsAgain = cause !== undefined || isStuck || run.hasFailed || run.suspension === released
    // After `JobSteps.fail`, this fiber is already interrupted. So keep the wait uninterruptible in
    // that case, or it would end at once.
    const draining = run.hasFailed ? drain(run, true) : restore(drain(run, runsAgain))
    if (!run.isDrained.isOpen()) yield* Effect.exit(draining)
    // If steps still run, the wait may have been interrupted, because the worker stopped or lost
    // the job. Tell them to stop, since the job will run again.
    if (runsAgain && !run.isDrained.isOpen()) run.host.abort()
    run.hasEnded.openUnsafe()
    if (run.pausesInWorker) run.worker.slots.end(run.job)
    if (isOwnEnd && cause === undefined) yield* failIfUnaware(run)
    if (isOwnEnd && !run.hasFailed) yield* warnOfIgnored(run)
    if (runsAgain || run.suspension !== undefined) run.journal.keep()
  }
)
