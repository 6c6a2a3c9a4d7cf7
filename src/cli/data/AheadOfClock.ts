/**
 * Tells the operator in advance that the servers of a restored or recovered cluster need an
 * archive. They refuse to start without one while the cluster's first revision corresponds to a
 * time in the future (`FirstStart.ts`).
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../domain/Entry.ts"
import * as Succession from "../../layers/storage/backups/Succession.ts"
import { timeText } from "../../layers/wire/RestoredId.ts"
import * as StandardError from "../text/StandardError.ts"

/** Prints the advice if `index`, the cluster's first index, is ahead of the clock. */
export const advise = Effect.fnUntraced(function*(index: LogIndex) {
  const nowMs = yield* Clock.currentTimeMillis
  const untilMs = Succession.aheadUntilMs(index, nowMs)
  if (untilMs === undefined || untilMs - nowMs <= Succession.skewMsMax) return
  yield* StandardError.warn(
    `the revisions of the new cluster are ahead of the clock until ${timeText(untilMs)}. Before then, its servers ` +
      "start only with --archive, so that another restore can't lower fencing tokens"
  )
})
