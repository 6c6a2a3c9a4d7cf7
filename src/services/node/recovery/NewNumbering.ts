/**
 * Chooses the first term and log index of a new cluster from the current time
 * (`domain/Numbering.ts`).
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Numbering from "../../../domain/Numbering.ts"

/** Returns the numbering for a time. Tests replace it to get small numbers. */
export const NumberingAt = Context.Reference<(nowMs: number) => Numbering.Numbering>("titan/NumberingAt", {
  defaultValue: () => Numbering.at
})

export const newNumbering: Effect.Effect<Numbering.Numbering> = Effect.zipWith(
  NumberingAt,
  Clock.currentTimeMillis,
  (at, nowMs) => at(nowMs)
)
