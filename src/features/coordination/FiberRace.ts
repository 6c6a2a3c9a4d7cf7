/**
 * Races an effect against a fiber that is already running. `Effect.raceFirst` would start an extra
 * fiber just to wait for the running one, and would have to interrupt the extra fiber afterwards.
 *
 * The waits set `blockedOn`, so that a workflow doesn't take them for requests (`Requests.ts`).
 */
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { Trigger } from "./Trigger.ts"

/** A fiber or a `Trigger`. */
type Rival<A, E> = Pick<Fiber.Fiber<A, E>, "addObserver">

/**
 * Waits until `fiber` has ended. If `failure` fails first, fails with its error. Never interrupts
 * `fiber`.
 */
export const awaitUnless = <E>(
  fiber: Fiber.Fiber<unknown, unknown>,
  failure: Effect.Effect<never, E>
): Effect.Effect<void, E> => {
  const trigger = Trigger.of(failure)
  if (trigger === undefined) return raceFiber(failure, fiber, () => Effect.void)
  return Effect.callback((resume) => {
    const stopObserving = trigger.addObserver(resume)
    fiber.addObserver(() => {
      stopObserving()
      resume(Effect.void)
    })
    return Effect.sync(stopObserving)
  }, { blockedOn: fiber })
}

/**
 * Runs `effect`. If `rival` ends first, calls `instead` with the rival's exit. If `instead` returns
 * a replacement effect, `effect` is interrupted, and the replacement runs once `effect` has ended.
 * If `instead` returns `undefined`, `effect` goes on. Never interrupts `rival`.
 */
export const raceFiber = <A, E, R, X, XE, B, E2>(
  effect: Effect.Effect<A, E, R>,
  rival: Rival<X, XE>,
  instead: (exit: Exit.Exit<X, XE>) => Effect.Effect<B, E2> | undefined
): Effect.Effect<A | B, E | E2, R> =>
  Effect.contextWith<R, A | B, E | E2, never>((context) =>
    Effect.callback((resume) => {
      const running = Effect.runForkWith(context)(effect)
      const immediate = running.pollUnsafe()
      if (immediate !== undefined) return resume(immediate)
      let replacement: Effect.Effect<B, E2> | undefined
      const stopObserving = rival.addObserver((exit) => {
        replacement = instead(exit)
        if (replacement !== undefined) running.interruptUnsafe()
      })
      running.addObserver((exit) => {
        stopObserving()
        resume(replacement ?? exit)
      })
      return Fiber.interrupt(running)
    }, { blockedOn: rival })
  )
