/**
 * Keeps a workflow consistent with its history when its handler is interrupted, or ends before it
 * has made all recorded calls.
 *
 * The history records the *calls* (steps, sleeps and waits) of earlier *runs*, which are executions
 * of the handler from its start.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as WatchedClock from "../../../../services/time/WatchedClock.ts"
import { released } from "../HeldJobs.ts"
import { Declined, RetryLater } from "../JobErrors.ts"
import { find } from "../RetryBackoff.ts"
import type { JobSteps } from "./calls/JobSteps.ts"
import type { Restore } from "./order/Failures.ts"
import * as History from "./records/History.ts"

/**
 * Runs a handler. If the time limit or the worker interrupts the handler, the handler's finalizers
 * may not begin steps. The next run resumes at a point before those finalizers, so such steps would
 * not match its calls.
 */
const guardFinalizers = <A, E, R>(run: JobSteps, handler: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.acquireUseRelease(Effect.forkChild(handler), Fiber.join, (fiber) => {
    run.isInterrupted = fiber.pollUnsafe() === undefined
    run.root.sequencer.timers.close()
    return Fiber.interrupt(fiber)
  })

/**
 * Runs a workflow's handler. The history is read first, because a slow read while the handler runs
 * could change which branch wins a race.
 */
export const runHandler = Effect.fnUntraced(
  function*<A, E, R>(run: JobSteps, handler: Effect.Effect<A, E, R>): Effect.fn.Return<A, E, R> {
    const { sequencer } = run.root
    // If this read fails, the handler's first call reports the error. A handler that makes no call
    // doesn't need the history here.
    yield* Effect.ignore(sequencer.load())
    const clock = WatchedClock.make(WatchedClock.baseOf(yield* Clock.Clock), (ms) => sequencer.sleep(ms))
    return yield* guardFinalizers(run, sequencer.timers.requests.watch(handler, clock))
  }
)

/** Marks the job as stuck if its handler has ended without making all recorded calls. */
export const stopIfEarly = Effect.fnUntraced(
  function*(run: JobSteps, exit: Exit.Exit<unknown, unknown>, restore: Restore) {
    const { journal, root: { sequencer } } = run
    sequencer.close(Exit.isFailure(exit))
    // After these errors, the job runs again later anyway, so missing calls don't make it stuck.
    const isPostponed = Exit.isFailure(exit) && (find(exit.cause, RetryLater) ?? find(exit.cause, Declined))
    if (isPostponed || run.suspension !== undefined) return
    if (sequencer.timeline === undefined) {
      // The read is retried through outages. It fails only if the job is lost, or can't have steps.
      const read = yield* Effect.exit(restore(Effect.ignore(journal.load)))
      if (Exit.isFailure(read)) run.suspension = released
    }
    const timeline = sequencer.timeline ?? History.read(journal.records).get("")
    const expected = [...timeline?.required ?? []].find((call) => !sequencer.hasBegun(call)) ?? sequencer.skipped
    if (expected !== undefined) yield* run.markStuck(expected, undefined)
  }
)
