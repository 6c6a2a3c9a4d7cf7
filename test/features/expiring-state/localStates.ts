/**
 * States in the memory of the test, for comparing their arithmetic with Effect's own stores.
 */
import * as Effect from "effect/Effect"
import type { Present, Step } from "../../../src/features/expiring-state/TimedStates.ts"

/** Runs a change as `TimedStates` does, on one key. */
export const make = <S>() => {
  let held: { readonly state: S; readonly expiresMs: number } | undefined
  let revision = 0
  return {
    change: <A>(change: (present: Present<S>) => Step<S, A>): Effect.Effect<A> =>
      Effect.clockWith((clock) =>
        Effect.sync(() => {
          const nowMs = clock.currentTimeMillisUnsafe()
          if (held !== undefined && held.expiresMs <= nowMs) held = undefined
          const { next, result } = change({
            state: held?.state,
            expiresMs: held?.expiresMs ?? nowMs,
            nowMs,
            revision: ++revision
          })
          if (next !== undefined) held = JSON.parse(JSON.stringify(next))
          return result
        })
      )
  }
}
