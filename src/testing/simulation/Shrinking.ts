/** Reduces a failing run to few faults (delta debugging; Zeller 1999). */

/** The most runs that shrinking one failure may take. */
const runsMax = 200

/**
 * Leaves out half of the faults at a time, then quarters, down to single ones. Yields the numbers
 * of the faults to keep in the next run. The caller passes `true` to `next` if that run still fails
 * in the same way.
 */
export function* attempts(numbers: ReadonlyArray<number>): Generator<ReadonlyArray<number>, void, boolean> {
  let left = numbers
  let runs = 0
  for (let size = Math.ceil(left.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let at = 0; at < left.length && runs < runsMax; runs++) {
      const fewer = left.toSpliced(at, size)
      if (yield fewer) left = fewer
      else at += size
    }
  }
}

/**
 * Returns the report with the fewest faults. `attempt` runs with the faults that have the given
 * numbers, and returns the report if the run still fails in the same way.
 */
export const shrunk = <R>(
  failing: R,
  numbers: ReadonlyArray<number>,
  attempt: (fewer: ReadonlyArray<number>) => R | undefined
): R => {
  const search = attempts(numbers)
  let best = failing
  for (let next = search.next(); next.done !== true;) {
    const report = attempt(next.value)
    best = report ?? best
    next = search.next(report !== undefined)
  }
  return best
}
