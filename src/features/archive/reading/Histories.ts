/** Lists the histories in an archive. A history is the folder with one cluster's objects. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Archive, ArchiveError } from "../Archive.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import type { Listing } from "./Periods.ts"
import * as Runs from "./Runs.ts"

export const list = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  history: string
): Effect.fn.Return<Listing, ArchiveError> {
  const bases = yield* Stream.runCollect(ObjectNames.bases(archive, history))
  const logs = yield* Runs.collect(ObjectNames.logs(archive, history), bases)
  return { history, bases, logs }
})

const hasObjects = ({ bases, logs }: Listing): boolean => bases.length + logs.length > 0

/** Returns the top folders of the archive whose names are valid for a history. */
export const foldersIn = (archive: Archive["Service"]): Effect.Effect<ReadonlyArray<string>, ArchiveError> =>
  Effect.map(archive.folders, (names) => names.filter((name) => /^[\w-][\w.-]*$/.test(name)))

/**
 * Lists all histories that have objects. If the archive's location is itself the folder of a
 * history, that history has the empty string as its name.
 */
export const listAll = Effect.fnUntraced(function*(
  archive: Archive["Service"]
): Effect.fn.Return<ReadonlyArray<Listing>, ArchiveError> {
  const folders = yield* foldersIn(archive)
  const all = folders.includes("base") || folders.includes("log") ? ["", ...folders] : folders
  return (yield* Effect.forEach(all, (history) => list(archive, history), { concurrency: 4 })).filter(hasObjects)
})
