import * as Effect from "effect/Effect"
import { vi } from "vitest"
import { KeptReplies } from "../../../../src/services/machine/versions/KeptReplies.ts"

/** Leaves the layouts of results out of the snapshots that `work` takes, as Titan 0.7.0 does. */
export const withoutLayouts = <A, E, R>(work: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.acquireUseRelease(
    Effect.sync(() => vi.spyOn(KeptReplies.prototype, "partsOf").mockReturnValue([])),
    () => work,
    (spy) => Effect.sync(() => spy.mockRestore())
  )
