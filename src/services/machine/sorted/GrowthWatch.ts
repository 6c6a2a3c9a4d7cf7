/**
 * Stops a trial conversion that fills the heap with sorted maps or tables, such as several new
 * indexes. A function that doesn't yield can be stopped only from within the calls that it makes.
 */

/** Measuring the heap takes microseconds, so it is done only once for this many entries. */
const entriesPerCheck = 256

/** The maps call `watch.onEntry` before they add an entry. It throws if the heap is short. */
export const watch: { onEntry: (() => void) | undefined } = { onEntry: undefined }

/** Runs `steps`, and throws `problem` once `isShort` returns true. Pauses are not watched. */
export function* duringSteps<A>(isShort: () => boolean, problem: string, steps: Iterator<void, A>): Generator<void, A> {
  let entries = 0
  let hasStopped = false
  const onEntry = (): void => {
    hasStopped ||= ++entries % entriesPerCheck === 0 && isShort()
    if (hasStopped) throw new Error(problem)
  }
  for (;;) {
    let step: IteratorResult<void, A>
    watch.onEntry = onEntry
    try {
      step = steps.next()
    } finally {
      watch.onEntry = undefined
    }
    // The function may have caught the error, and then has an incomplete result.
    if (hasStopped) throw new Error(problem)
    if (step.done === true) return step.value
    yield
  }
}
