/**
 * Tracks the feature level along the log. The level is a number that says which features the
 * cluster may use. A new level is in force as soon as the entry that raises it is in the log. If
 * another leader overwrites that entry before it is committed, the previous level is in force
 * again.
 */
import type { Entry, LogIndex } from "./Entry.ts"

/**
 * A feature level, and the index of the entry that raised it.
 *
 * @category models
 * @since 0.2.0
 */
export interface Raised {
  readonly level: number
  readonly index: LogIndex
}

/** The level changes along a log, in ascending order. Before the first change, the level is 0. */
export type Levels = ReadonlyArray<Raised>

/**
 * A user's state machine that runs without Titan's key-value store has feature levels of its own.
 * The log then stores both levels in one number: the machine's level, plus Titan's level times this
 * unit. The number is so high that every earlier version of Titan refuses such a log.
 */
const titanUnit = 2 ** 40

/** Combines the state machine's level and Titan's level into the number that the log stores. */
export const combined = (machine: number, titan: number): number => machine + titan * titanUnit

/**
 * Extracts the state machine's level from a combined number. If the state machine is Titan's store,
 * the result is Titan's level too.
 */
export const ofMachine = (logged = 0): number => logged % titanUnit

/** Extracts Titan's level from a combined number, for a user's machine without the store. */
export const ofTitan = (logged = 0): number => Math.floor(logged / titanUnit)

/** Formats a combined level for messages, such as "2" or "2 (Titan's: 5)". */
export const describe = (logged: number): string =>
  ofTitan(logged) === 0 ? `${logged}` : `${ofMachine(logged)} (Titan's: ${ofTitan(logged)})`

/** Returns the combined level at the end of the log. */
export const logged = (levels: Levels): number => levels[levels.length - 1]?.level ?? 0

/** Returns the state machine's level at the end of the log. */
export const latest = (levels: Levels): number => ofMachine(logged(levels))

/** Returns the level in force at `index`, or `undefined` if it is 0. */
export const at = (levels: Levels, index: LogIndex): Raised | undefined =>
  levels.findLast((raised) => raised.index <= index)

/** Returns the levels after contiguous `entries` were appended, or have replaced others. */
export const appended = (levels: Levels, entries: ReadonlyArray<Entry>): Levels => {
  const first = entries[0]?.index ?? Infinity
  const kept = (levels[levels.length - 1]?.index ?? 0) < first ? levels : levels.filter(({ index }) => index < first)
  let raised: Array<Raised> | undefined
  for (const { index, payload } of entries) {
    if (payload._tag !== "Level" || payload.level <= logged(raised ?? kept)) continue
    raised ??= [...kept]
    raised.push({ level: payload.level, index })
  }
  return raised ?? kept
}
