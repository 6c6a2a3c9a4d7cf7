/**
 * A callback that tells `main.ts` that this process runs a server. `main.ts` then caches the code
 * that V8 compiles in this run, so that the next server starts faster.
 */
import * as Context from "effect/Context"

/** Called when `titan serve` has accepted its settings. Help and `--print-config` don't call it. */
export class OnServing extends Context.Reference<() => void>("titan/cli/OnServing", {
  defaultValue: () => () => {}
}) {}
