/**
 * Computes the *marks* for entries that are uploaded to the archive. A mark says by what wall-clock
 * time a range of entries was written. The times come from the timestamps that leaders write into
 * the log (`BatchTimes.ts`).
 *
 * A command gets the latest timestamp up to its own index, if that timestamp is from the command's
 * term. Any other entry gets the next timestamp in the log, because the entry certainly existed by
 * then. If such an entry is a command, its mark has `isLate`, because the command may be much
 * older.
 */
import type { Entry, Term } from "../../../domain/Entry.ts"
import { timeIn } from "../../../services/node/own-entries/BatchTimes.ts"
import type { Mark } from "../formats/LogObject.ts"

export interface BatchTime {
  readonly term: Term
  readonly timeMs: number
}

export const timeOf = ({ payload, term }: Entry): BatchTime | undefined => {
  const timeMs = timeIn(payload)
  return timeMs === undefined ? undefined : { term, timeMs }
}

/**
 * Returns the marks for `entries`. `before` is the latest timestamp in the log before them.
 * `nextMs` returns a time by which all of them had been written.
 */
export const of = (
  entries: ReadonlyArray<Entry>,
  before: BatchTime | undefined,
  nextMs: () => number
): ReadonlyArray<Mark> => {
  const marks: Array<Mark> = []
  let latest = before
  let undated: Omit<Mark, "timeMs"> | undefined
  for (const entry of entries) {
    const { index, payload, term } = entry
    const isCommand = "bytes" in payload
    latest = timeOf(entry) ?? latest
    if (!isCommand || latest?.term !== term) {
      undated = isCommand ? { index, isLate: true } : { ...undated, index }
      continue
    }
    const { timeMs } = latest
    if (undated?.isLate === true) marks.push({ ...undated, timeMs })
    else if (marks.at(-1)?.timeMs === timeMs) marks.pop()
    marks.push({ index, timeMs })
    undated = undefined
  }
  return undated === undefined ? marks : [...marks, { ...undated, timeMs: nextMs() }]
}
