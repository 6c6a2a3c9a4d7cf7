/** Reduces a failing run to few faults (delta debugging; Zeller 1999). */

/** The most runs that shrinking one failure may take. */
const runsMax = 200

/**
 * Leaves out half of the faults at a time, then quarters, down to single ones. `attempt` runs with
 * the faults that have the given numbers, and returns the report if the run still fails in the same
 * way. Returns the report with the fewest faults.
 */
export const shrunk = <R>(
  failing: R,
  numbers: ReadonlyArray<number>,
  attempt: (fewer: ReadonlyArray<number>) => R | undefined
): R => {
  let [best, left, runs] = [failing, numbers, 0]
  for (let size = Math.ceil(left.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let at = 0; at < left.length && runs < runsMax; runs++) {
      const fewer = left.toSpliced(at, size)
      const report = attempt(fewer)
      if (report === undefined) at += size
      else [best, left] = [report, fewer]
    }
  }
  return best
}
