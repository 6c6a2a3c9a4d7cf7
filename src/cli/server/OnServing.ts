/**
 * Tells `main.ts` that this process runs a server, so that it caches the code that V8 compiles for
 * the next start.
 */
import * as Context from "effect/Context"

/** Called when `titan serve` has accepted its settings. Help and `--print-config` don't call it. */
export class OnServing extends Context.Reference<() => void>("titan/cli/OnServing", {
  defaultValue: () => () => {}
}) {}
