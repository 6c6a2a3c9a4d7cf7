/**
 * Runs long background work in *slices*, the stretches from one yield to the next. While commands
 * arrive, the work pauses between slices. A command needs about eight turns of the servers' event
 * loops. Without the pauses, the command would wait for a slice in each of those turns.
 */
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"

/**
 * The milliseconds of pause after each millisecond of work, so that the work takes a fifth of a
 * busy server's time.
 */
const restPerMs = 4

/** Pause only after this much work has added up, because timers count whole milliseconds. */
const workMsMin = 1

/**
 * The longest pause. Without this limit, a stall of the whole process would count as a very long
 * slice, and cause a very long pause.
 */
const restMsMax = 50

interface Options {
  /**
   * Returns monotonic milliseconds. On a simulated clock the work takes no time, so it gets no
   * pauses.
   */
  readonly now: () => number
  /**
   * Returns a counter that rises with more urgent work, such as commands. The background work
   * pauses only while the counter is changing.
   */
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
    // A slice is measured when its task ends, so yield once more to have the last one counted.
    Effect.tap(Effect.yieldNow),
    Effect.provideService(Scheduler.Scheduler, scheduler)
  )
})
