/**
 * Lets running work finish when its program stops.
 *
 * A stop has two steps. First, the stop is requested: the effect `requested`, which
 * {@link finishWithin} passes to its callback, completes, and no new work may begin. Later, work
 * that is still running gets an ordinary interruption.
 *
 * To support the option `finishWithin`, a function wraps its whole body in {@link finishWithin},
 * and wraps each wait for new work in {@link unlessRequested}. The work itself needs no change. A
 * program that stops many such functions together, such as the promise client, provides
 * `StopRequest` to them. To stop them, the program first completes the `StopRequest`, and
 * interrupts them when the time to finish is over.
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
 * Runs `work`. If the calling fiber is interrupted, `requested` completes, and `work` is
 * interrupted only if it has not ended after `duration`. Without a duration, `work` is interrupted
 * at once.
 *
 * `requested` also completes when the caller's `StopRequest` does. Effects inside `work` don't see
 * that `StopRequest`, because running work may begin whatever it needs to finish.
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

/** Runs `wait`, which waits for new work. Interrupts the caller if `requested` completes first. */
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
