/**
 * The overview draws each server's log as a horizontal bar. This module computes the axis of log
 * indices that all bars share.
 */
import type { ServerStatus } from "../../../services/status/ServerStatus.ts"

export interface Scale {
  /** The index at the left end of the axis. */
  readonly start: number
  /** The number of entries on the axis. */
  readonly span: number
}

const spanMin = 10

/**
 * Returns the smallest of 10, 20, 50, 100, … that is at least `value`. Bars then have room to grow,
 * and the axis seldom changes.
 */
const roundUp = (value: number): number => {
  const power = 10 ** Math.floor(Math.log10(value))
  return power * ([1, 2, 5].find((digit) => value <= digit * power) ?? 10)
}

/**
 * Returns an axis that begins at the earliest snapshot, and has room for the last entry of every
 * server. Servers without data don't count.
 */
export const scaleOf = (statuses: ReadonlyArray<ServerStatus>): Scale => {
  const filled = statuses.filter(({ lastLogIndex }) => lastLogIndex > 0)
  if (filled.length === 0) return { start: 0, span: spanMin }
  const start = Math.min(...filled.map(({ lastLogIndex, snapshotIndex }) => Math.min(lastLogIndex, snapshotIndex)))
  const end = Math.max(...filled.map(({ lastLogIndex }) => lastLogIndex))
  return { start, span: roundUp(Math.max(spanMin, end - start)) }
}

/** The fraction of each bar, at its left end, that stands for all entries before `Scale.start`. */
const before = 0.06

/** Returns the distance of an index from the left end of a bar, from 0 to 1. */
export const placeOf = ({ span, start }: Scale, index: number): number =>
  index === 0 ? 0 : before + (1 - before) * Math.min(1, Math.max(0, (index - start) / span))

export interface Positions {
  readonly snapshot: number
  readonly applied: number
  readonly committed: number
  readonly last: number
}

/**
 * Returns the positions in a server's log, adjusted so that snapshot ≤ applied ≤ committed ≤ last.
 * The raw numbers can break that order: a server may know of commits beyond the end of its own log.
 */
export const positionsOf = (status: ServerStatus): Positions => {
  const last = Math.max(status.lastLogIndex, status.snapshotIndex)
  const committed = Math.min(last, Math.max(status.commitIndex, status.snapshotIndex))
  const applied = Math.min(committed, Math.max(status.lastApplied, status.snapshotIndex))
  return { snapshot: status.snapshotIndex, applied, committed, last }
}
