/**
 * Runs sliced work for which nobody waits. A command needs about eight turns of event loops, and
 * would wait for a slice in each. So the work rests between its slices while commands arrive.
 */
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"

/** The work takes a fifth of a busy server's thread. */
const restPerMs = 4

/** Shorter slices share a rest, because timers count whole milliseconds. */
const workMsMin = 1

/** A longer slice was probably a pause of the whole process. */
const restMsMax = 50

interface Options {
  /** Monotonic milliseconds. Work takes no simulated time, and so never rests there. */
  readonly now: () => number
  /** Returns a number that changes with each piece of more urgent work. */
  readonly progress: () => number
  readonly onSlice: (ms: number) => void
}

export const run = Effect.fnUntraced(function*<A>(
  work: Effect.Effect<A>,
  { now, onSlice, progress }: Options
): Effect.fn.Return<A> {
  const inner = yield* Scheduler.Scheduler
  const fork = Effect.runForkWith(yield* Effect.context<never>())
  let seen = progress()
  let workedMs = 0

  const takeRestMs = (): number => {
    if (workedMs < workMsMin) return 0
    const restMs = progress() === seen ? 0 : Math.min(restMsMax, Math.ceil(restPerMs * workedMs))
    seen = progress()
    workedMs = 0
    return restMs
  }

  const afterRest = (slice: () => void): void => {
    const restMs = takeRestMs()
    if (restMs > 0) return void fork(Effect.map(Effect.sleep(restMs), () => afterRest(slice)))
    const beganMs = now()
    slice()
    const ms = now() - beganMs
    workedMs += ms
    onSlice(ms)
  }

  const scheduler: Scheduler.Scheduler = {
    executionMode: inner.executionMode,
    shouldYield: (fiber) => inner.shouldYield(fiber),
    makeDispatcher: () => {
      const dispatcher = inner.makeDispatcher()
      return {
        flush: () => dispatcher.flush(),
        scheduleTask: (slice, priority) => dispatcher.scheduleTask(() => afterRest(slice), priority)
      }
    }
  }
  return yield* Effect.yieldNow.pipe(
    Effect.andThen(work),
    // A slice is counted when its task ends.
    Effect.tap(Effect.yieldNow),
    Effect.provideService(Scheduler.Scheduler, scheduler)
  )
})
