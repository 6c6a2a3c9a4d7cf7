/**
 * Downloads and verifies every object of an archive, and reports what can be restored from each
 * *history*, which is the folder with one cluster's objects.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Archive, ArchiveError } from "../Archive.ts"
import * as LogObject from "../formats/LogObject.ts"
import type { Base, LogPart, Range } from "../formats/ObjectNames.ts"
import * as ArchivedSnapshot from "./ArchivedSnapshot.ts"
import { aheadFor } from "./ArchiveReader.ts"
import * as Forks from "./Forks.ts"
import * as Histories from "./Histories.ts"
import * as Periods from "./Periods.ts"
import * as RestorePlan from "./RestorePlan.ts"
import * as Runs from "./Runs.ts"

export interface Report {
  readonly history: string
  /** The path or URL of this history's own folder. */
  readonly location: string
  /** The periods that can be restored without any damaged object. */
  readonly periods: ReadonlyArray<Periods.Period>
  /** The ranges of indices that can't be restored: between the periods, and after the last one. */
  readonly gaps: ReadonlyArray<Range>
  readonly damaged: ReadonlyArray<{ readonly name: string; readonly problem: string }>
  /**
   * If a cluster and its copy have both written to this history, a message that lists the
   * alternatives to restore (`Forks.ts`).
   */
  readonly fork?: string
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
  const unread: Array<Range> = []
  let foldedLast = 0
  const check = (object: Base | LogPart): Effect.Effect<void, ArchiveError> =>
    Effect.catch(Effect.asVoid(verify(archive, object)), (error) => {
      if (error.reason === "Missing") missing.add(object.name)
      else if (error.reason === "Damaged") damage.set(object.name, error.message)
      else return Effect.fail(error)
      if ("last" in object) unread.push(object)
      return Effect.void
    })
  for (;;) {
    // List the history right before checking it. Checking the other histories may have taken long,
    // so an earlier list could be out of date.
    const folded = yield* Histories.list(archive, history)
    const missingBefore = missing.size
    const concurrency = aheadFor(folded.logs)
    const isUnseen = ({ name }: Base | LogPart): boolean => !seen.has(name)
    const unseen = [...folded.bases, ...folded.logs.filter((log) => !Runs.isRun(log))]
      .filter(isUnseen)
    for (const { name } of unseen) seen.add(name)
    yield* Effect.forEach(unseen, check, { concurrency, discard: true })
    // To save memory, the listing summarizes consecutive log objects as runs (`Runs.ts`), and those
    // objects are still unchecked. List them for all runs at once, because each listing of a
    // directory reads all its names.
    const rest = { first: foldedLast + 1, last: folded.logs.findLast(Runs.isRun)?.last ?? 0 }
    if (rest.first <= rest.last) {
      yield* Stream.runForEachArray(
        Stream.filter(Runs.logsOf(archive, history, rest), isUnseen),
        (logs) => Effect.forEach(logs, check, { concurrency: aheadFor(logs), discard: true })
      )
      foldedLast = rest.last
    }
    // An object has vanished, so a running cluster has merged or expired it. List again.
    if (missing.size > missingBefore) continue
    const hasUnread = (run: Range): boolean => unread.some((log) => Runs.overlap(run, log))
    const listing = Periods.without(yield* Runs.unfold(archive, history, folded, hasUnread), missing)
    const objects = [...listing.bases, ...listing.logs]
    const periods = Periods.of(Periods.without(listing, damage))
    const fork = yield* Forks.find(archive, listing)
    return {
      history,
      location: RestorePlan.locationOf(archive.location, history),
      periods,
      gaps: Periods.gaps(periods, Periods.lastIndex(listing)),
      ...(fork && { fork: fork.message }),
      damaged: objects.flatMap(({ name }) => {
        const problem = damage.get(name)
        return problem === undefined ? [] : [{ name, problem }]
      }),
      objects: listing.logs.reduce((sum, log) => sum + Runs.countOf(log), listing.bases.length),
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
