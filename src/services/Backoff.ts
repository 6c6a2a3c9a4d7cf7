/** Pauses before work that should always go on is started again. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"

/**
 * Returns a schedule for `Effect.retry` around work that may run for months. The pause doubles from
 * `firstMs` to `longestMs` while failures follow each other. Once the work has lasted for
 * `longestMs`, the next pause is short again.
 */
export const growing = (
  { firstMs, longestMs }: { readonly firstMs: number; readonly longestMs: number }
): Schedule.Schedule<number> =>
  Schedule.fromStepWithMetadata(Effect.sync(() => {
    let pauseMs = 0
    return ({ elapsedSincePrevious }: Schedule.InputMetadata<unknown>) => {
      const lastedMs = elapsedSincePrevious - pauseMs
      pauseMs = pauseMs === 0 || lastedMs >= longestMs ? firstMs : Math.min(2 * pauseMs, longestMs)
      return Effect.succeed<[number, Duration.Duration]>([pauseMs, Duration.millis(pauseMs)])
    }
  }))

/** The pauses before a watch or another subscription connects again. */
export const reconnecting = Schedule.jittered(growing({ firstMs: 50, longestMs: 2000 }))
