/** Growing pauses between attempts. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"

export interface Growth {
  readonly firstMs: number
  readonly longestMs: number
  /** The default is 2. */
  readonly factor?: number
}

/** Returns the length of the next pause, given the number of `earlier` pauses. */
export const pauseMs = ({ factor = 2, firstMs, longestMs }: Growth, earlier: number): number =>
  // Handle 0 separately, because the power can overflow to infinity, and 0 times that is NaN.
  firstMs === 0 ? 0 : Math.min(longestMs, firstMs * factor ** earlier)

/**
 * Returns a schedule for `Effect.retry` around work that may run for months. The pause grows from
 * `firstMs` to `longestMs` while failures follow each other. If an attempt runs for `longestMs`
 * before it fails, the pauses start again at `firstMs`.
 */
export const growing = (growth: Growth): Schedule.Schedule<number> =>
  Schedule.fromStepWithMetadata(Effect.sync(() => {
    let earlier = 0
    let lastMs = 0
    return ({ elapsedSincePrevious }: Schedule.InputMetadata<unknown>) => {
      if (elapsedSincePrevious - lastMs >= growth.longestMs) earlier = 0
      lastMs = pauseMs(growth, earlier++)
      return Effect.succeed<[number, Duration.Duration]>([lastMs, Duration.millis(lastMs)])
    }
  }))

/** The pauses before a watch or another subscription connects again. */
export const reconnecting = Schedule.jittered(growing({ firstMs: 50, longestMs: 2000 }))
