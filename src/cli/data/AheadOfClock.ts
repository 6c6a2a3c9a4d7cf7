/** Warns of a new cluster whose revisions a later restore or recovery may not pass by itself. */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../domain/Entry.ts"
import * as Succession from "../../layers/storage/backups/Succession.ts"
import { timeText } from "../../layers/wire/RestoredId.ts"
import * as StandardError from "../text/StandardError.ts"

/** `index` is the beginning of the cluster, which is made at `timeMs`. */
export const warn = (index: LogIndex, timeMs: number): Effect.Effect<void> => {
  const untilMs = Succession.aheadUntilMs(index, timeMs)
  return untilMs === undefined ? Effect.void : StandardError.warn(
    `the revisions of the new cluster are ahead of the clock until ${timeText(untilMs)}. If you replace it before ` +
      "then with the data of an earlier cluster, check that the command prints a revision above this cluster's " +
      "latest. Otherwise raise --skip-revisions, so that fencing tokens keep rising"
  )
}
