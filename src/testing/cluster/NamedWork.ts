/**
 * Implements `TestCluster.realWork`: runs an effect, such as real I/O, while the simulated clock
 * waits for it. Such work is *named* by the test, unlike the work that the clock detects by itself.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scheduler from "effect/Scheduler"
import * as ManualClock from "./ManualClock.ts"
import type { RealWork } from "./real-work/RealWork.ts"

/** The tracker of real work for the fiber's clock. It is undefined on Effect's own `TestClock`. */
export const CurrentWork = Context.Reference<RealWork | undefined>("titan/testing/CurrentWork", {
  defaultValue: () => undefined
})

/**
 * Runs `effect` while the simulated clock stands still. The effect gets the real clock and
 * scheduler, because the simulated ones wait for it to end.
 */
export const run = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.contextWith((context: Context.Context<R>) => {
    const work = Context.get(context, CurrentWork) ?? ManualClock.workOf(Context.get(context, Clock.Clock))
    if (work === undefined) return effect
    const real = context.pipe(
      Context.add(Clock.Clock, Clock.Clock.defaultValue()),
      Context.add(Scheduler.Scheduler, new Scheduler.MixedScheduler())
    )
    return Effect.callback<A, E>((resume) => {
      const end = work.beginNamed()
      const fiber = Effect.runForkWith(real)(effect)
      fiber.addObserver((exit) => {
        end()
        resume(exit)
      })
      return Fiber.interrupt(fiber)
    })
  })
