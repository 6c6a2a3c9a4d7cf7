/** Looks at the histories beside the one that a restore or an export reads. */
import * as Effect from "effect/Effect"
import { dirname } from "node:path"
import * as ObjectNames from "../../layers/archive/formats/ObjectNames.ts"
import type { Moment, Opened } from "../../layers/archive/reading/ArchiveReader.ts"
import * as Forks from "../../layers/archive/reading/Forks.ts"
import * as Histories from "../../layers/archive/reading/Histories.ts"
import { locationOf } from "../../layers/archive/reading/RestorePlan.ts"
import { listed } from "../../services/text/Wording.ts"
import * as StandardError from "../text/StandardError.ts"
import * as BackupSource from "./BackupSource.ts"

/** Returns `undefined` for a renamed copy of a history, whose parent is probably no archive. */
export const archiveOf = (location: string, { folder, head, history }: Opened): string | undefined => {
  if (history !== "") return location
  return folder.startsWith(ObjectNames.history(head.clusterId, undefined)) ? dirname(location) : undefined
}

/** Warns if the end of the history may be old, because a cluster moves to a fork by itself. */
export const warnOfForks = Effect.fnUntraced(function*(
  location: string,
  moment: Moment,
  opened: Opened
): Effect.fn.Return<void> {
  const whole = archiveOf(location, opened)
  if (whole === undefined || moment.index !== undefined || moment.timeMs !== undefined) return
  const own = Forks.parse(opened.folder).location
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
