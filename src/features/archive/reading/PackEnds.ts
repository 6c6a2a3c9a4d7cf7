/**
 * Finds the command of a revision that may be reserved for a pack (`Packs.ts`). The log has only a
 * no-op at such a revision, and the command comes with a later entry.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Entry, LogIndex } from "../../../domain/Entry.ts"
import { lastUnreserved, packUpTo } from "../../../services/machine/interface/EntryCommand.ts"
import { partsMax } from "../../../services/machine/interface/Packs.ts"
import { ArchiveError } from "../Archive.ts"
import type { Range } from "../formats/ObjectNames.ts"

type Read = (range: Range, isBackwards: boolean) => Stream.Stream<ReadonlyArray<Entry>, ArchiveError>

export interface End {
  /** The entry that replaces the last one of the restore, if the restore ends inside a pack. */
  readonly cut?: Entry | undefined
  /** Set if only no-ops follow. The commands of later revisions than this one may be missing. */
  readonly whole?: LogIndex | undefined
}

/** Examines the end of a restore up to `index`. The logs have the entries of `kept`. */
export const find = Effect.fnUntraced(function*(
  index: LogIndex,
  kept: Range,
  read: Read
): Effect.fn.Return<End, ArchiveError> {
  const last = Math.min(index + partsMax, kept.last)
  const next = yield* read({ first: index + 1, last }, false).pipe(
    Stream.flattenIterable,
    Stream.filter(({ payload }) => payload._tag !== "Noop"),
    Stream.runHead
  )
  if (Option.isSome(next)) return { cut: packUpTo(index, next.value) }
  let tail: ReadonlyArray<Entry> = []
  yield* Stream.runForEachWhile(read({ first: Math.max(kept.first, last - partsMax), last }, true), (earlier) => {
    tail = [...earlier, ...tail]
    return Effect.succeed(tail[0]?.payload._tag === "Noop" && lastUnreserved(tail) === tail[0].index)
  })
  return { whole: lastUnreserved(tail) }
})

export const beforePack = (
  location: string,
  index: LogIndex,
  whole: LogIndex,
  damage: ReadonlyMap<string, string>
): ArchiveError =>
  new ArchiveError({
    reason: damage.size === 0 ? "NotRestorable" : "Damaged",
    message: [
      `${location} ends before the entry that may have the command of revision ${index}. Try again after the next ` +
      `upload. To accept the loss of later writes, use revision ${whole}`,
      ...damage.values()
    ].join("\n")
  })

export const beforeSnapshots = (location: string, index: LogIndex): ArchiveError =>
  new ArchiveError({
    reason: "NotRestorable",
    message: `${location} has no snapshot before the command of revision ${index}. Use a later revision`
  })
