/**
 * A restored or recovered cluster derives its first revision from the current time
 * (`Succession.ts`), so that it begins above the revisions of the cluster that it replaces. This
 * module warns if the first revision is so high that it corresponds to a time in the future. Until
 * that time, a second restore from older data could begin at a lower revision, so revisions and
 * fencing tokens could go backwards.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../domain/Entry.ts"
import * as Succession from "../../layers/storage/backups/Succession.ts"
import { timeText } from "../../layers/wire/RestoredId.ts"
import * as StandardError from "../text/StandardError.ts"

/**
 * The time given for a restore may be this far in the future without causing the warning, because
 * it may come from another machine, whose clock differs a little.
 */
const skewMsMax = 60_000

/**
 * Prints the warning if the new cluster's revisions are ahead of the clock. `index` is the
 * cluster's first index, and `timeMs` is the time given for its creation. A `timeMs` in the future,
 * such as a local time that was given as UTC, also causes the warning.
 */
export const warn = Effect.fnUntraced(function*(index: LogIndex, timeMs: number) {
  const untilMs = Succession.aheadUntilMs(index, Math.min(timeMs, (yield* Clock.currentTimeMillis) + skewMsMax))
  if (untilMs === undefined) return
  yield* StandardError.warn(
    `the revisions of the new cluster are ahead of the clock until ${timeText(untilMs)}. If you replace it before ` +
      "then with the data of an earlier cluster, pass this cluster's latest revision as --above-revision, so that " +
      "fencing tokens keep rising"
  )
})
