/**
 * Finds the log index that corresponds to a time of day. It uses the marks in the archived logs,
 * each of which pairs an index with a time (`formats/LogObject.ts`).
 *
 * A mark says that entries were committed by its time. So if several logs contain the same entry,
 * the earliest of their times for it is the most exact. Times need not rise with the index, because
 * they come from the clocks of several servers.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Mark } from "../formats/LogObject.ts"
import type { LogPart, Range } from "../formats/ObjectNames.ts"

/** A range of entries that were all committed between `earliestMs` and `latestMs`. */
export type Span = Pick<LogPart, "first" | "last" | "earliestMs" | "latestMs">

/**
 * The largest difference between clocks that is tolerated. If the recorded times go back by more,
 * one time of day can match several indices.
 */
export const skewMsMax = 5000

/**
 * Returns true if the span may have entries from both before and after `timeMs`. The name of a log
 * then isn't enough to find the index for that time, and its marks must be read.
 */
export const isOpen = ({ earliestMs, latestMs }: Span, timeMs: number): boolean =>
  earliestMs <= timeMs && timeMs < latestMs

/** Returns one span for each mark of a log. */
export const ofMarks = ({ first }: Range, marks: ReadonlyArray<Mark>): ReadonlyArray<Span> =>
  marks.map(({ index, timeMs }, i) => ({
    first: (marks[i - 1]?.index ?? first - 1) + 1,
    last: index,
    earliestMs: timeMs,
    latestMs: timeMs
  }))

/**
 * Cuts `range` into consecutive pieces. Each piece gets the span that dates it most exactly: the
 * one with the earliest `latestMs` among those that cover it.
 */
const earliest = (spans: ReadonlyArray<Span>, range: Range): ReadonlyArray<Range & { readonly span: Span }> => {
  const waiting = spans.filter(({ last }) => last >= range.first).toSorted((a, b) => b.first - a.first)
  const pieces: Array<Range & { readonly span: Span }> = []
  let covering: Array<Span> = []
  for (let first = range.first; first <= range.last;) {
    for (let next = waiting.at(-1); next !== undefined && next.first <= first; next = waiting.at(-1)) {
      covering.push(next)
      waiting.pop()
    }
    if (covering.length === 0) break
    const span = covering.reduce((best, one) => one.latestMs < best.latestMs ? one : best)
    const last = Math.min(span.last, range.last, (waiting.at(-1)?.first ?? Infinity) - 1)
    pieces.push({ first, last, span })
    covering = covering.filter((one) => one.last > last)
    first = last + 1
  }
  return pieces
}

/** Returns a time by which all entries of `range` were committed, or 0 if it is empty. */
export const endMs = (spans: ReadonlyArray<Span>, range: Range): number =>
  earliest(spans, range).reduce((highest, { span }) => Math.max(highest, span.latestMs), 0)

/**
 * Returns the index to restore for `timeMs`: the one just before the first entry of `range` that is
 * later than that time. If a clock went back by more than `skewMsMax`, the log may pass `timeMs`
 * several times. The result then has one index for each such point.
 *
 * The spans must cover `range`, and each must lie wholly on one side of `timeMs` (see `isOpen`).
 */
export const indicesAt = (spans: ReadonlyArray<Span>, range: Range, timeMs: number): ReadonlyArray<LogIndex> => {
  const crossings: Array<LogIndex> = []
  let isLater = false
  let highestMs = timeMs
  let skewMs = 0
  for (const { first, last, span } of earliest(spans, range)) {
    if (span.latestMs > timeMs) {
      if (!isLater) crossings.push(first - 1)
      // Use the span's latest time only if this piece reaches the end of the span. Otherwise that
      // time may belong to an entry after the piece.
      highestMs = Math.max(highestMs, last === span.last ? span.latestMs : span.earliestMs)
    } else if (crossings.length > 0) {
      skewMs = Math.max(skewMs, highestMs - span.earliestMs)
    }
    isLater = span.latestMs > timeMs
  }
  if (!isLater) crossings.push(range.last)
  return skewMs > skewMsMax ? crossings : crossings.slice(0, 1)
}
