/**
 * Decides whether a database has room for statements. Only the leader asks, before they enter the
 * log, so servers may have different limits.
 */
import type { Work } from "./Messages.ts"
import { codeOf } from "./SqlText.ts"

/** Statements may exceed the limit by this much, because any change can split a few pages. */
export const slackBytes = 64 << 10

const growing = /\b(?:insert|update|create|analyze|replace\s+into)\b/i

/** Returns false for statements that only read, delete or drop. */
export const mayGrow = ({ statements }: Work): boolean => statements.some(({ sql }) => growing.test(codeOf(sql)))

/**
 * Returns true if statements that add `growth` bytes don't fit into `roomBytes`, which is negative
 * above the limit. A migration may always add a little, so that it can drop a table.
 */
export const lacksRoom = (work: Work, growth: number, roomBytes: number): boolean =>
  growth > slackBytes ? growth > roomBytes : roomBytes <= 0 && work.isMigration !== true && mayGrow(work)
