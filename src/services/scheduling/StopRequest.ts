/**
 * Tells a program's long-running work, such as scheduled jobs and the workers of a queue, not to
 * begin anything new. The program provides it, and {@link finishWithin} in
 * `features/coordination/GracefulStop.ts` reads it.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"

/** Completes when no new work may begin. Work that is already running goes on until interrupted. */
export class StopRequest extends Context.Reference<Effect.Effect<void>>("titan/StopRequest", {
  defaultValue: () => Effect.never
}) {}
