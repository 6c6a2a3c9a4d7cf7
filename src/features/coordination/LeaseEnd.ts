/** Waits until a lease has run out, or is about to. */
import * as Effect from "effect/Effect"
import * as TestHooks from "../../services/time/TestHooks.ts"

/**
 * The longest pause between two checks of the remaining time. It is short, so that a machine that
 * wakes from suspension soon notices that its lease has run out.
 */
export const lookMs = 1000

/**
 * Waits until the lease's `remainingMs` is at most `ms`. Renewals of the lease prolong the wait.
 */
export const untilLeft = Effect.fnUntraced(function*(store: object, remainingMs: Effect.Effect<number>, ms: number) {
  for (;;) {
    const leftMs = (yield* remainingMs) - ms
    if (leftMs <= 0) return
    yield* TestHooks.of(store).pause(Math.min(Math.ceil(leftMs), lookMs))
  }
})
