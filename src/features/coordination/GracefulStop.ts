/**
 * Lets running work finish when its program stops.
 *
 * There are two steps. First, `requested` completes: no new work may begin. Later, the running work
 * is interrupted, as every effect is, so nothing else has to say that it is overdue.
 *
 * A function with an option `finishWithin` wraps all that it does in {@link finishWithin}, waits
 * for work with {@link unlessRequested}, and runs the work itself without any change. A program
 * that ends many such functions together, such as the promise client, provides `StopRequest` to
 * them. It completes that first, and interrupts them when their time is over.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Arguments from "../../layers/kv/Arguments.ts"
import * as Durations from "../../services/options/Durations.ts"
import { StopRequest } from "../../services/scheduling/StopRequest.ts"
import { raceFiber } from "./FiberRace.ts"
import { Trigger } from "./Trigger.ts"

const withoutRequest = Effect.provideService(StopRequest, Effect.never)

/**
 * Runs `work`. An interruption first completes `requested`, and interrupts `work` only if it has
 * not ended after `duration`. Without a duration, it interrupts `work` at once.
 *
 * `requested` also completes with the caller's `StopRequest`. What `work` runs does not see that,
 * because running work may begin whatever it needs to finish.
 */
export const finishWithin = <A, E, R>(
  duration: Durations.Input | undefined,
  work: (requested: Effect.Effect<void>) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.flatMap(StopRequest, (stopRequest) => {
    if (duration === undefined) return withoutRequest(work(stopRequest))
    const interrupted = Deferred.makeUnsafe<void>()
    return Effect.uninterruptibleMask((restore) =>
      Effect.gen(function*() {
        const requested = Effect.raceFirst(stopRequest, Deferred.await(interrupted))
        const working = yield* Effect.forkChild(restore(withoutRequest(work(requested))), { startImmediately: true })
        const finish = Effect.gen(function*() {
          yield* Deferred.succeed(interrupted, undefined)
          yield* Effect.timeoutOption(Fiber.await(working), Durations.toMs(duration))
          yield* Fiber.interrupt(working)
        })
        return yield* Effect.onInterrupt(restore(Fiber.join(working)), () => finish)
      })
    )
  })

/** Waits for something to do. Interrupts the wait, and the caller, when no new work may begin. */
export const unlessRequested = <A, E, R>(
  requested: Effect.Effect<void>,
  wait: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => {
  if (requested === Effect.never) return wait
  const trigger = Trigger.of(requested)
  return trigger === undefined
    ? Effect.raceFirst(wait, Effect.andThen(requested, Effect.interrupt))
    : raceFiber(wait, trigger, () => Effect.interrupt)
}

/** Returns the problem with the option `finishWithin`, if there is one. */
export const finishWithinProblem = (given: unknown): string | undefined =>
  Arguments.duration("finishWithin", given, "30 seconds")
