/**
 * Looks for missing entries in a cluster's archived log. It remembers the results of earlier
 * searches, so that each search needs to list only a part of the logs.
 *
 * A *history* is the folder with one cluster's objects: *bases* (snapshots) and *logs* (ranges of
 * committed entries).
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { ArchiveError } from "../Archive.ts"
import { type Base, covered, type Range } from "../formats/ObjectNames.ts"
import { searchedLogsMax } from "../Limits.ts"
import * as Holdings from "./Holdings.ts"

/** Lists the intact logs that end at `from` or later. */
type List = (from: LogIndex) => Stream.Stream<Range, ArchiveError>

const outside = (ranges: ReadonlyArray<Range>, part: Range): ReadonlyArray<Range> =>
  ranges.flatMap(({ first, last }) => [
    { first, last: Math.min(last, part.first - 1) },
    { first: Math.max(first, part.last + 1), last }
  ]).filter(({ first, last }) => first <= last)

export class GapSearch {
  readonly #list: List
  /**
   * The index ranges that are assumed to be in the archive. At first that is all indices, and each
   * search removes those that it finds missing.
   */
  #stored: ReadonlyArray<Range> = [{ first: 0, last: Infinity }]
  /** The index at which the next search starts. It returns to 0 after the latest base. */
  #next: LogIndex = 0
  /**
   * The gapless range of entries that `findOwnBeginning` found last. Its next call lists only the
   * logs from the end of this range on.
   */
  #own: Range | undefined

  constructor(list: List) {
    this.#list = list
  }

  /** Examines a limited number of logs from `first` on. Returns the index that it has reached. */
  #examine(first: LogIndex, end: LogIndex): Effect.Effect<LogIndex, ArchiveError> {
    return Effect.map(Stream.runCollect(Stream.take(this.#list(first), searchedLogsMax)), (logs) => {
      const last = Math.min(end, logs[searchedLogsMax - 1]?.last ?? end)
      this.#stored = covered([...outside(this.#stored, { first, last }), ...logs])
      return last
    })
  }

  /**
   * Returns the latest known gap that this server can't fill from its own entries, `available`.
   * Each call examines up to three ranges: the part of the history after the one that the previous
   * call examined, the logs between the last two bases, and the logs at the latest known gap.
   */
  find(
    bases: ReadonlyArray<Base>,
    available: ReadonlyArray<Range>
  ): Effect.Effect<Holdings.Gap | undefined, ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      const [previous, latest] = bases.slice(-2)
      if (previous === undefined || latest === undefined) return undefined
      const known = (): Holdings.Gap | undefined => Holdings.findGap(bases, [...this.#stored, ...available])
      const first = this.#next
      const reached = yield* this.#examine(first, latest.index)
      this.#next = reached < latest.index ? reached + 1 : 0
      if (first === 0 && reached === latest.index) return known()
      yield* this.#examine(previous.index + 1, latest.index)
      const gap = known()
      // Check the gap again before reporting it. A follower may have filled it since, or a merged
      // log that ends beyond the examined part may cover it.
      if (gap !== undefined) yield* this.#examine(gap.afterIndex + 1, latest.index)
      return known()
    })
  }

  /**
   * Returns the first index that certainly belongs to the same cluster as the base at `index`. A
   * folder's name normally includes a timeline, a random id that changes when a cluster is created
   * again. Clusters without one share a folder if they have the same cluster id, and only a gap in
   * the indices separates their objects. Only the first call lists the whole history.
   */
  findOwnBeginning(index: LogIndex): Effect.Effect<LogIndex, ArchiveError> {
    return Effect.gen({ self: this }, function*() {
      let ranges: ReadonlyArray<Range> = this.#own === undefined ? [] : [this.#own]
      yield* Stream.runForEachArray(
        this.#list(this.#own?.last ?? 0),
        (logs) => Effect.sync(() => ranges = covered([...ranges, ...logs]))
      )
      const own = ranges.find(({ first, last }) => first <= index && index <= last)
      this.#own = own ?? ranges.findLast(({ last }) => last < index)
      return own === undefined ? index : own.first - 1
    })
  }
}
