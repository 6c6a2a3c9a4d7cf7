/**
 * Makes the operator choose which cluster to restore if an archive has several *histories*, which
 * are folders with one cluster's objects each. Choosing the history that covers the requested time
 * would be unsafe: it may belong to a test copy, while the wanted cluster was idle or cut off from
 * the archive.
 */
import * as Effect from "effect/Effect"
import { type Archive, ArchiveError } from "../Archive.ts"
import * as Histories from "./Histories.ts"
import * as Periods from "./Periods.ts"
import * as Provenance from "./Provenance.ts"
import * as RestorePlan from "./RestorePlan.ts"

const describe = (archive: Archive["Service"], listing: Periods.Listing): Effect.Effect<string> =>
  Effect.map(Provenance.read(archive, listing.history), (provenance) =>
    [
      `  ${RestorePlan.locationOf(archive.location, listing.history)}`,
      `    origin      ${Provenance.describe(provenance)}`,
      ...RestorePlan.describePeriods(listing).map((period) => `    restorable  ${period}`),
      ...listing.history === "" ? ["    To use this one, first move the other histories into the folder above it"] : []
    ].join("\n"))

/** Returns the only history of the location. With several, the error lists them, oldest first. */
export const only = Effect.fnUntraced(function*(
  archive: Archive["Service"]
): Effect.fn.Return<Periods.Listing, ArchiveError> {
  const listings = yield* Histories.listAll(archive)
  if (listings.length <= 1) return listings[0] ?? (yield* RestorePlan.empty(archive.location))
  const ordered = listings.toSorted((a, b) => Periods.timesOf(a).fromMs - Periods.timesOf(b).fromMs)
  const choices = yield* Effect.forEach(ordered, (listing) => describe(archive, listing), { concurrency: 4 })
  const problem = `${archive.location} has the histories of several clusters. Use one of these locations instead:`
  return yield* new ArchiveError({ reason: "NotRestorable", message: [problem, ...choices].join("\n") })
})
