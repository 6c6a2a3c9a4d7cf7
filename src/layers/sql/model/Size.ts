/**
 * Decides whether a database has room for statements. Only the leader asks, before they enter the
 * log, so servers may have different limits.
 */
import type { Work } from "./Messages.ts"
import { codeOf } from "./SqlText.ts"

/** Statements may exceed the limit by this much, because any change can split a few pages. */
const slackBytes = 64 << 10

const growing = /\b(?:insert|update|create|analyze|replace\s+into)\b/i

/** Returns false for statements that only read, delete or drop. */
export const mayGrow = ({ statements }: Work): boolean => statements.some(({ sql }) => growing.test(codeOf(sql)))

/**
 * Returns true if statements that add `growth` bytes don't fit into `roomBytes`, which is negative
 * above the limit. Those that are not `adding` rows may always add a little.
 */
export const lacksRoom = (growth: number, roomBytes: number, isAdding: boolean): boolean =>
  growth > slackBytes ? growth > roomBytes : roomBytes <= 0 && isAdding
