/** Looks at the histories beside the one that a restore or an export reads. */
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

/** Returns `undefined` for a renamed copy of a history, whose parent is probably no archive. */
export const archiveOf = (location: string, { folder, head, history }: Opened): string | undefined => {
  if (history !== "") return location
  return folder.startsWith(ObjectNames.history(head.clusterId, undefined)) ? dirname(location) : undefined
}

/** Returns the `--archive` for a restored cluster. `used` lists the result of `archiveOf`. */
export const advisedArchive = (location: string, opened: Opened, used: ReadonlyArray<Used>): string | undefined => {
  const whole = archiveOf(location, opened)
  // `whole` may itself be a history, in which no server begins another.
  return whole && (used.some(({ history, last }) => history === "" && last > 0) ? dirname(whole) : whole)
}

const unchecked = (what: string) => ({ message }: { readonly message: string }): Effect.Effect<void> =>
  StandardError.warn(`could not look for ${what}, so check the restored data: ${message}`)

/** Servers of earlier versions accept the folder of a history as their archive. */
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

/** Opens an archive, unless the list of its histories would miss one. */
export const withAllHistories: typeof BackupSource.withArchive = (given, use) =>
  BackupSource.withArchive(given, (archive) => Effect.flatMap(refuseNested(archive), () => use(archive)))

/** With earlier versions, a cluster without a timeline continues the folder of its predecessor. */
const warnOfTakeover = Effect.fnUntraced(function*(archive: Archive["Service"], history: string) {
  const earlier = Periods.of(yield* Histories.list(archive, history)).slice(0, -1)
  if (earlier.length === 0) return
  yield* StandardError.warn(
    "this history has a gap, so its end may belong to a cluster that began again with empty disks. " +
      `The state before a gap needs --at-revision ${listed(earlier.map(({ last }) => String(last)), "or")}`
  )
})

/** Warns if the end of the history may be old, because a cluster moves to a fork by itself. */
export const warnOfForks = Effect.fnUntraced(function*(
  location: string,
  moment: Moment,
  opened: Opened
): Effect.fn.Return<void> {
  const whole = archiveOf(location, opened)
  if (moment.index !== undefined || moment.timeMs !== undefined) return
  const own = Forks.parse(opened.folder).location
  // A timeline in the name of the folder rules that out.
  if (!/\.[0-9a-f]{16}/.test(own)) {
    yield* Effect.catch(
      BackupSource.withArchive(location, (archive) => warnOfTakeover(archive, opened.history)),
      unchecked("gaps in this history")
    )
  }
  if (whole === undefined) return
  const first = ObjectNames.forkedFrom(own) ?? own
  // A key may be limited to one history.
  const folders = yield* Effect.orElseSucceed(BackupSource.withArchive(whole, Histories.foldersIn), () => [])
  const forks = folders.filter((name) => name !== own && ObjectNames.forkedFrom(name) === first)
  if (forks.length === 0) return
  const choices = listed(forks.toSorted().map((name) => locationOf(whole, name)), "or")
  yield* StandardError.warn(
    `this cluster or a copy of it has begun another history, so later writes may be in ${choices}. ` +
      "Compare them with titan snapshot status"
  )
})
