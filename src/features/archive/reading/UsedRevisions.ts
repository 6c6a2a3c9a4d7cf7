/**
 * Keeps the revisions of a restored cluster, and so its fencing tokens, above those of all
 * *histories* in the archive, which are the folders with one cluster's objects each.
 *
 * A restored cluster normally begins at an index that is computed from the current time
 * (`indexAt`). That is not always high enough: each restore also skips revisions, so repeated
 * restores can get ahead of that index.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../../domain/Entry.ts"
import { lostIndicesMax } from "../../../domain/Numbering.ts"
import * as Restore from "../../../layers/storage/backups/Restore.ts"
import { indexAt } from "../../../layers/storage/backups/Succession.ts"
import * as RestoredId from "../../../layers/wire/RestoredId.ts"
import type { Archive, ArchiveError } from "../Archive.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import * as Histories from "./Histories.ts"

/** The highest index in a history. */
export interface Used {
  readonly history: string
  readonly last: LogIndex
}

const usedIn = Effect.fnUntraced(function*(archive: Archive["Service"], history: string) {
  const base = yield* Stream.runFold(ObjectNames.bases(archive, history), () => 0, (_, { index }) => index)
  const last = yield* Stream.runFold(ObjectNames.logs(archive, history, base), () => base, (_, log) => log.last)
  return { history, last }
})

/**
 * Returns the highest index of each history in the archive. It only lists names and downloads no
 * objects. It skips the log objects before each history's latest snapshot.
 */
export const list = (archive: Archive["Service"]): Effect.Effect<ReadonlyArray<Used>, ArchiveError> =>
  Effect.flatMap(
    Histories.foldersIn(archive),
    (folders) => Effect.forEach(["", ...folders], (history) => usedIn(archive, history), { concurrency: 4 })
  )

const isOf = ({ history }: Used, idPrefix: string): boolean =>
  history.startsWith(ObjectNames.history(idPrefix, undefined))

/**
 * Returns how many indices a restore of `index` must skip, so that the new cluster's revisions are
 * above those of all histories in `used`.
 *
 * Servers are restored one by one and must all compute the same number, although the archive grows
 * meanwhile. So the new cluster's own history doesn't count, and the last index of each other
 * history is rounded up to a multiple of a billion. Histories below the index that the clock gives
 * (`indexAt`) don't count either, so that revisions follow the clock wherever they can.
 */
export const toSkip = (used: ReadonlyArray<Used>, index: LogIndex, restoredAtMs: number): number =>
  used.filter((one) => one.last >= indexAt(restoredAtMs) && !isOf(one, RestoredId.prefixAt(restoredAtMs)))
    .map(({ last }) => (Math.floor(last / lostIndicesMax) + 2) * lostIndicesMax - index)
    .reduce((a, b) => Math.max(a, b), Restore.skippedIndicesDefault)

/** Returns the highest history of another cluster, if it has indices after `index`. */
export const findAbove = (used: ReadonlyArray<Used>, clusterId: string, index: LogIndex): Used | undefined =>
  used.toSorted((a, b) => b.last - a.last).find((one) => one.last > index && !isOf(one, clusterId))
