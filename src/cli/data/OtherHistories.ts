/**
 * An archive has a folder, called a history, for each cluster that has written to it. A restore or
 * an export reads one of them. This module checks whether the others may have later writes.
 */
import * as Effect from "effect/Effect"
import { dirname } from "node:path"
import { type Archive, ArchiveError } from "../../features/archive/Archive.ts"
import * as ObjectNames from "../../features/archive/formats/ObjectNames.ts"
import type { Moment, Opened } from "../../features/archive/reading/ArchiveReader.ts"
import * as Forks from "../../features/archive/reading/Forks.ts"
import * as Histories from "../../features/archive/reading/Histories.ts"
import * as Periods from "../../features/archive/reading/Periods.ts"
import { locationOf } from "../../features/archive/reading/RestorePlan.ts"
import type { Used } from "../../features/archive/reading/UsedRevisions.ts"
import { listed } from "../../services/text/Wording.ts"
import * as StandardError from "../text/StandardError.ts"
import * as BackupSource from "./BackupSource.ts"

/**
 * Returns the location of the archive that contains the opened history. The user's `location` names
 * either that archive or the history's own folder. In the second case, the archive is the parent
 * folder. The result is `undefined` if the history's folder isn't named after its cluster, because
 * it is then a renamed copy, whose parent is probably no archive.
 */
export const archiveOf = (location: string, { folder, head, history }: Opened): string | undefined => {
  if (history !== "") return location
  return folder.startsWith(ObjectNames.history(head.clusterId, undefined)) ? dirname(location) : undefined
}

/**
 * Returns the location to recommend as `--archive` for a restored cluster. `used` lists the
 * histories at the location that `archiveOf` returns, with the revisions that they have used.
 */
export const advisedArchive = (location: string, opened: Opened, used: ReadonlyArray<Used>): string | undefined => {
  const whole = archiveOf(location, opened)
  // `whole` may itself be the folder of a history. A server refuses to begin a history inside
  // another one, so advise the parent folder in that case.
  return whole && (used.some(({ history, last }) => history === "" && last > 0) ? dirname(whole) : whole)
}

const unchecked = (what: string) => ({ message }: { readonly message: string }): Effect.Effect<void> =>
  StandardError.warn(`could not look for ${what}, so check the restored data: ${message}`)

/**
 * Returns the histories inside the folder of another history. They can exist because servers of
 * earlier versions accept such a folder as their archive.
 */
const findNested = Effect.fnUntraced(function*(archive: Archive["Service"]) {
  const folders = yield* Histories.foldersIn(archive)
  if (!folders.includes("base") || folders.every((name) => /^(?:base|log|moved|origin)$/.test(name))) return []
  return (yield* Histories.listAll(archive)).flatMap(({ history }) =>
    history === "" ? [] : locationOf(archive.location, history)
  )
})

const refuseNested = Effect.fnUntraced(function*(archive: Archive["Service"]) {
  const folders = yield* Histories.foldersIn(archive)
  for (const name of folders.includes("base") ? [] : folders) {
    const found = yield* Effect.catch(
      BackupSource.withArchive(locationOf(archive.location, name), findNested),
      (error) => Effect.as(unchecked(`histories inside of ${name}`)(error), [])
    )
    if (found.length === 0) continue
    const message = `the history ${name} contains the history of another cluster, which may have later writes. ` +
      `Move ${listed(found)} into ${archive.location}, and give its servers that location`
    return yield* new ArchiveError({ reason: "NotRestorable", message })
  }
})

/**
 * Opens an archive like `withArchive`, but fails if one history is nested in another, because the
 * list of histories would miss the inner one.
 */
export const withAllHistories: typeof BackupSource.withArchive = (given, use) =>
  BackupSource.withArchive(given, (archive) => Effect.flatMap(refuseNested(archive), () => use(archive)))

/**
 * Warns if revisions are missing in the middle of a history, because the data after that gap may be
 * another cluster's. Earlier versions of Titan name the folder only after the cluster id. A cluster
 * that starts again with empty disks has the same id, and so writes into its predecessor's folder.
 */
const warnOfTakeover = Effect.fnUntraced(function*(archive: Archive["Service"], history: string) {
  const earlier = Periods.of(yield* Histories.list(archive, history)).slice(0, -1)
  if (earlier.length === 0) return
  yield* StandardError.warn(
    "this history has a gap, so its end may belong to a cluster that began again with empty disks. " +
      `The state before a gap needs --at-revision ${listed(earlier.map(({ last }) => String(last)), "or")}`
  )
})

/**
 * Warns if the user restores the end of a history, but later writes may be in a fork of that
 * history. When a cluster finds that a copy of itself writes to the same history, it moves to a new
 * folder, the fork. It does so automatically, so the user may not know about the fork.
 */
export const warnOfForks = Effect.fnUntraced(function*(
  location: string,
  moment: Moment,
  opened: Opened
): Effect.fn.Return<void> {
  const whole = archiveOf(location, opened)
  if (moment.index !== undefined || moment.timeMs !== undefined) return
  const own = Forks.parse(opened.folder).location
  // Look for gaps only if the folder's name lacks a timeline id (a dot and 16 hex digits). That id
  // tells apart clusters with the same cluster id, so no other cluster can have continued a history
  // that has one.
  if (!/\.[0-9a-f]{16}/.test(own)) {
    yield* Effect.catch(
      BackupSource.withArchive(location, (archive) => warnOfTakeover(archive, opened.history)),
      unchecked("gaps in this history")
    )
  }
  if (whole === undefined) return
  const first = ObjectNames.forkedFrom(own) ?? own
  // The S3 access key may be limited to one history, so a failure to list the others is ignored.
  const folders = yield* Effect.orElseSucceed(BackupSource.withArchive(whole, Histories.foldersIn), () => [])
  const forks = folders.filter((name) => name !== own && ObjectNames.forkedFrom(name) === first)
  if (forks.length === 0) return
  const choices = listed(forks.toSorted().map((name) => locationOf(whole, name)), "or")
  yield* StandardError.warn(
    `this cluster or a copy of it has begun another history, so later writes may be in ${choices}. ` +
      "Compare them with titan snapshot status"
  )
})
