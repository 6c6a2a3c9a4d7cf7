/** Runs an effect as the main program, and interrupts it at a signal. */
import * as Platform from "@effect/platform-node-shared/NodeRuntime"
import type { Effect } from "effect/Effect"
import type { Teardown } from "effect/Runtime"

export const runMain: <E, A>(
  effect: Effect<A, E>,
  options: { readonly disableErrorReporting: boolean; readonly teardown: Teardown }
) => void = Platform.runMain
