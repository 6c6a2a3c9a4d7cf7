/** A set of keys that is defined by a list of prefixes. */
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import type { Range } from "../store/Reads.ts"

/** Returns the range of the keys with a prefix. */
export const rangeOf = (prefix: ByteKey): Range => {
  for (let length = prefix.length; length > 0; length--) {
    const last = prefix.charCodeAt(length - 1)
    if (last < 0xff) return { from: prefix, to: prefix.slice(0, length - 1) + String.fromCharCode(last + 1) }
  }
  return { from: prefix, to: ByteKeys.end }
}

export class KeySet {
  /** The prefixes, sorted. None begins with another. */
  readonly prefixes: ReadonlyArray<ByteKey>
  /** The same keys as sorted ranges. No two ranges overlap or touch. */
  readonly ranges: ReadonlyArray<Range>

  constructor(all: Iterable<ByteKey>) {
    const prefixes: Array<ByteKey> = []
    const ranges: Array<Range> = []
    for (const prefix of [...all].toSorted()) {
      const last = ranges.at(-1)
      if (last !== undefined && prefix < last.to) continue
      prefixes.push(prefix)
      const range = rangeOf(prefix)
      if (last?.to === prefix) ranges[ranges.length - 1] = { from: last.from, to: range.to }
      else ranges.push(range)
    }
    this.prefixes = prefixes
    this.ranges = ranges
  }

  has(key: ByteKey): boolean {
    return this.ranges.some(({ from, to }) => key >= from && key < to)
  }

  /**
   * Returns true if the set has every key of a range. For an empty range, it checks only the key at
   * which the range starts.
   */
  covers(range: Range): boolean {
    return this.ranges.some(({ from, to }) => range.from >= from && range.from < to && range.to <= to)
  }

  /** Returns the parts of a range that the set has, in order. */
  within(range: Range): ReadonlyArray<Range> {
    return this.ranges
      .map(({ from, to }) => ({ from: from > range.from ? from : range.from, to: to < range.to ? to : range.to }))
      .filter(({ from, to }) => from < to)
  }

  /** Returns the first key of each gap between the ranges, including the gaps at both ends. */
  get gapStarts(): ReadonlyArray<ByteKey> {
    return ["", ...this.ranges.map(({ to }) => to)].filter((key) => key !== ByteKeys.end && !this.has(key))
  }
}
