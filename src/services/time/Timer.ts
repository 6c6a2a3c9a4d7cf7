/**
 * A timer with one deadline that moves. Most deadlines move before they are reached. So `arm` does
 * not set a new timer each time; it only replaces a sleep that would end too late.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"

/** If a timer fires more than this many milliseconds late, the process has been stalled. */
const heldUpMs = 20

export interface Timer {
  /** Moves the deadline to `deadlineMs`, a time on the monotonic clock. */
  readonly arm: (deadlineMs: number) => void
  readonly run: Effect.Effect<never>
}

/**
 * Calls `onDue` whenever the deadline is reached. If a sleep ends late, it calls `onLate` with the
 * delay in milliseconds. `now` returns monotonic milliseconds.
 */
export const make = (now: () => number, onDue: () => void, onLate?: (lateMs: number) => void): Timer => {
  let deadlineMs = Infinity
  let sleepingUntilMs = Infinity
  /** Starts a new sleep until the deadline. `wake` is defined only while `run` is running. */
  let wake: (() => void) | undefined
  const arm = (nextMs: number): void => {
    deadlineMs = nextMs
    if (nextMs < sleepingUntilMs) wake?.()
  }
  const awaitDue = Effect.gen(function*() {
    while (deadlineMs > now()) {
      sleepingUntilMs = deadlineMs
      // Without a deadline, end this fiber. The next call of `arm` starts a new one.
      if (deadlineMs === Infinity) return
      yield* Effect.sleep(Math.ceil(deadlineMs - now()))
      onLate?.(now() - sleepingUntilMs)
    }
    if (now() - deadlineMs > heldUpMs) {
      // The process has been stalled. Sleep once more, so that it handles the messages that have
      // arrived meanwhile before `onDue` runs. `-Infinity` keeps `arm` from restarting this sleep.
      sleepingUntilMs = -Infinity
      yield* Effect.sleep(1)
    }
    deadlineMs = sleepingUntilMs = Infinity
    onDue()
  })
  const run = Effect.flatMap(Effect.context<never>(), (context) =>
    Effect.callback<never>(() => {
      const fork = Effect.runForkWith(context)
      let sleeper: Fiber.Fiber<void> | undefined
      const stop = () => sleeper?.interruptUnsafe()
      wake = () => {
        stop()
        sleeper = undefined
        const latest = fork(awaitDue)
        // If the deadline had passed, `fork` has already run `onDue`, which may have called `arm`
        // and so started a newer sleeper. Don't overwrite that one.
        sleeper ??= latest
      }
      arm(deadlineMs)
      return Effect.sync(() => {
        wake = undefined
        stop()
      })
    }))
  return { arm, run }
}
