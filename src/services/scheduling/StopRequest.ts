/**
 * Tells everything that a program runs for long, such as scheduled jobs and workers of a queue,
 * that no new work may begin. The program provides it, and {@link finishWithin} in
 * `features/coordination/GracefulStop.ts` reads it.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"

/** Completes when no new work may begin. Work that runs goes on until it is interrupted. */
export class StopRequest extends Context.Reference<Effect.Effect<void>>("titan/StopRequest", {
  defaultValue: () => Effect.never
}) {}
