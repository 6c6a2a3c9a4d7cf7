/**
 * The log entries with which a leader tells a machine the time. The leader appends one before each
 * batch of commands, and one when a timer is due. So commands need no time of their own, and a
 * timer fires on every server at the same entry.
 *
 * ```
 * entry = "\0titan time " · milliseconds since 1970 f64 (big-endian)
 * ```
 */
import { startsWith } from "../../../support/Bytes.ts"

const mark = new TextEncoder().encode("\0titan time ")

/**
 * Bytes that no machine can read. A leader appends them in place of a refused command that still
 * needs a log entry, such as one in a session.
 */
export const voided: Uint8Array = mark

export const encode = (timeMs: number): Uint8Array => {
  const bytes = new Uint8Array(mark.length + 8)
  bytes.set(mark)
  new DataView(bytes.buffer).setFloat64(mark.length, timeMs)
  return bytes
}

export const isMarked = (command: Uint8Array): boolean => startsWith(command, mark)

/** Returns the time in a time entry, or `undefined` for any other command. */
export const decode = (command: Uint8Array): number | undefined => {
  if (command.length !== mark.length + 8 || !isMarked(command)) return undefined
  const timeMs = new DataView(command.buffer, command.byteOffset).getFloat64(mark.length)
  return Number.isSafeInteger(timeMs) ? timeMs : undefined
}

/** Lets the node read a machine's time and timers. */
export interface MachineClock {
  /** Returns true if commands need the time even below `firstLevel.guardedHandlers`. */
  readonly usesTime: () => boolean
  /** Returns the time of the applied state. */
  readonly timeMs: () => number
  /** Returns the time of the earliest timer, or `Infinity`. */
  readonly dueMs: () => number
  /**
   * Returns the commands of a few timers that are due, so that the leader can check whether they
   * have room in memory. Repeated calls cycle through all due timers.
   */
  readonly sampleDue: (timeMs: number) => ReadonlyArray<Uint8Array>
}
