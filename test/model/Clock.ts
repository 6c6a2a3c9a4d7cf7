/**
 * New clusters that take their first term from the clock, so that their log begins at a high index
 * (`src/domain/Bootstrap.ts`). The numbers are small here: the first term is 3, and a log whose
 * first no-op has term t begins after index t. A log of one or two no-ops is therefore blank.
 *
 * The log of such a cluster must equal an ordinary Raft log that starts at the beginning. So the
 * properties between servers are checked on logs without the entries that the beginning replaces:
 *
 * ```
 *   3 4         a blank log            becomes   3
 *   3 3 3 5     begun, then a no-op    becomes   3 5
 * ```
 */
import type { EntryId, LogIndex } from "../../src/domain/Entry.ts"
import type { Numbering } from "../../src/domain/Numbering.ts"
import type { ServerFacts } from "./Facts.ts"
import { beginning, lengthOf, type LogCode, logCode, nibble } from "./LogCode.ts"

export const clock: Numbering = { firstTerm: 3, clockTermMin: 3, indicesPerTerm: 1 }

const blankMax = clock.clockTermMin - 1

/** Returns the entries for which the snapshot stands that begins a log. */
export const contentOf = ({ index, term }: EntryId): LogCode => logCode(Array.from({ length: index }, () => term))

/** Returns the log without the entries that its beginning replaces, except for the first no-op. */
const shortened = (log: LogCode): LogCode => {
  const start = nibble(log, 0)
  return lengthOf(log) <= blankMax ? beginning(log, 1) : start | ((log >>> (4 * start)) << 4)
}

/** Returns the position in the shortened log. */
export const positionIn = (log: LogCode, index: LogIndex): LogIndex =>
  index <= blankMax ? Math.min(index, 1) : index - nibble(log, 0) + 1

/**
 * Returns the facts with shortened logs. The limit for the length of a log applies to blank logs,
 * and to the entries after the beginning.
 */
export const withShortLogs = (facts: ServerFacts): ServerFacts => ({
  ...facts,
  log: shortened(facts.log),
  logLength: (facts.server.state?.log.prev.index ?? 0) === 0
    ? facts.logLength
    : positionIn(facts.log, facts.logLength) - 1,
  commitIndex: positionIn(facts.log, facts.commitIndex),
  disk: shortened(facts.disk),
  snapshot: shortened(facts.snapshot),
  diskSnapshot: shortened(facts.diskSnapshot),
  applied: shortened(facts.applied)
})
