/** Tells `main.ts` that the process runs a server, so that it keeps the compiled code. */
import * as Context from "effect/Context"

/** Called when `titan serve` has accepted its settings. Help and `--print-config` don't call it. */
export class OnServing extends Context.Reference<() => void>("titan/cli/OnServing", {
  defaultValue: () => () => {}
}) {}
