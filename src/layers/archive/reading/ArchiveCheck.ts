/** Downloads and verifies every object of an archive, and reports what it can restore. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Archive, ArchiveError } from "../../../services/Archive.ts"
import * as LogObject from "../formats/LogObject.ts"
import type { Base, LogPart, Range } from "../formats/ObjectNames.ts"
import * as ArchivedSnapshot from "./ArchivedSnapshot.ts"
import { aheadFor } from "./ArchiveReader.ts"
import * as Histories from "./Histories.ts"
import * as Periods from "./Periods.ts"
import * as RestorePlan from "./RestorePlan.ts"

export interface Report {
  readonly history: string
  /** The location that contains only this history. */
  readonly location: string
  /** These need no damaged object. */
  readonly periods: ReadonlyArray<Periods.Period>
  /** The indices after the first period that can't be restored. */
  readonly gaps: ReadonlyArray<Range>
  readonly damaged: ReadonlyArray<{ readonly name: string; readonly problem: string }>
  readonly objects: number
  readonly sizeBytes: number
}

const verify = (archive: Archive["Service"], object: Base | LogPart): Effect.Effect<unknown, ArchiveError> =>
  "index" in object
    ? Effect.flatMap(ArchivedSnapshot.open(archive, object), ({ content }) => Stream.runDrain(content))
    : LogObject.get(archive, object)

const checkHistory = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  { history }: Periods.Listing
): Effect.fn.Return<Report, ArchiveError> {
  const seen = new Set<string>()
  const missing = new Set<string>()
  const damage = new Map<string, string>()
  const check = (object: Base | LogPart): Effect.Effect<void, ArchiveError> =>
    Effect.catch(Effect.asVoid(verify(archive, object)), (error) => {
      if (error.reason === "Missing") missing.add(object.name)
      else if (error.reason === "Damaged") damage.set(object.name, error.message)
      else return Effect.fail(error)
      return Effect.void
    })
  for (;;) {
    // Listed only now, because the histories before this one may have taken long.
    const listing = Periods.without(yield* Histories.list(archive, history), missing)
    const objects = [...listing.bases, ...listing.logs]
    const missingBefore = missing.size
    const unseen = objects.filter(({ name }) => !seen.has(name))
    for (const { name } of unseen) seen.add(name)
    yield* Effect.forEach(unseen, check, { concurrency: aheadFor(listing.logs), discard: true })
    // A running cluster has merged or expired an object.
    if (missing.size > missingBefore) continue
    const periods = Periods.of(Periods.without(listing, damage))
    return {
      history,
      location: RestorePlan.locationOf(archive.location, history),
      periods,
      gaps: Periods.gaps(periods, Periods.lastIndex(listing)),
      damaged: objects.flatMap(({ name }) => {
        const problem = damage.get(name)
        return problem === undefined ? [] : [{ name, problem }]
      }),
      objects: objects.length,
      sizeBytes: objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
    }
  }
})

/** Returns a report for each history, the latest last. Fails if the location has none. */
export const run = Effect.fnUntraced(function*(
  archive: Archive["Service"]
): Effect.fn.Return<ReadonlyArray<Report>, ArchiveError> {
  const listings = yield* Histories.listAll(archive)
  if (listings.length === 0) return yield* RestorePlan.empty(archive.location)
  const ordered = listings.toSorted((a, b) => Periods.timesOf(a).toMs - Periods.timesOf(b).toMs)
  return yield* Effect.forEach(ordered, (listing) => checkHistory(archive, listing))
})
