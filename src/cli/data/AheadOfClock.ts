/** Warns of a new cluster whose revisions a later restore or recovery may not pass by itself. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../domain/Entry.ts"
import * as Succession from "../../layers/storage/backups/Succession.ts"
import { timeText } from "../../layers/wire/RestoredId.ts"
import * as StandardError from "../text/StandardError.ts"

/** The time of a restore may come from another machine, whose clock differs a little. */
const skewMsMax = 60_000

/**
 * `index` is the beginning of the cluster, which is made at `timeMs`. A time in the future, such as
 * a local time that was given as UTC, puts the cluster ahead of the clock too.
 */
export const warn = Effect.fnUntraced(function*(index: LogIndex, timeMs: number) {
  const untilMs = Succession.aheadUntilMs(index, Math.min(timeMs, (yield* Clock.currentTimeMillis) + skewMsMax))
  if (untilMs === undefined) return
  yield* StandardError.warn(
    `the revisions of the new cluster are ahead of the clock until ${timeText(untilMs)}. If you replace it before ` +
      "then with the data of an earlier cluster, check that the command prints a revision above this cluster's " +
      "latest. Otherwise raise --skip-revisions, so that fencing tokens keep rising"
  )
})
