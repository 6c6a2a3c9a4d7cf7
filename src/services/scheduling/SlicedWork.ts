/**
 * Splits long work into short pieces, called *slices*. Deleting a million keys takes a second, and
 * the event loop must run meanwhile. So functions that may visit many keys are generators, which
 * yield after each slice.
 */
import * as Effect from "effect/Effect"

/**
 * Lets a long query continue on a copy of the state, while the node applies commands. The node
 * calls `copy` between two batches of commands (`ReadContext.detach`).
 */
type Detach = (copy: () => void, isBrief?: boolean) => Effect.Effect<void>

/** A value that a query yields to ask for a copy of the part of the state that it still needs. */
export interface Copying {
  readonly copy: () => void
  /**
   * True if the query expects to take at most about 100 ms. Only a few queries can have a copy at
   * once, and a brief query doesn't queue behind the long ones.
   */
  readonly isBrief: boolean
}

/** Work that returns `T`. Each `yield` ends a slice. */
export type Steps<T> = Generator<Copying | void, T>

/**
 * Lets the node apply commands during the rest of a long query. `take` copies the data that the
 * query still needs, and afterwards the query may read only that copy. The node calls `take`
 * between two batches of commands, possibly after it has applied further commands.
 */
export function* copied<T>(take: () => T, isBrief = false): Steps<T> {
  let taken: { readonly value: T } | undefined
  yield { copy: () => void (taken = { value: take() }), isBrief }
  return taken === undefined ? take() : taken.value
}

/** The size of a slice: about two milliseconds, if one unit takes a microsecond. */
const sliceUnits = 2000

/**
 * Says when a slice ends. Counts work instead of reading a clock, so that a simulation with the
 * same seed always does the same. All operations of one key-value store share a `Pace`, because
 * many small operations take as long as a large one.
 */
export class Pace {
  #left = sliceUnits

  /** Counts work that can't pause here. The slice then ends at the next check. */
  spend(units: number): void {
    this.#left -= units
  }

  /** Returns true if the slice ends after this work. */
  isDue(units = 1): boolean {
    this.#left -= units
    if (this.#left > 0) return false
    this.#left = sliceUnits
    return true
  }
}

/** Runs all steps at once. */
export const finish = <T>(steps: Steps<T>): T => {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
  }
}

/**
 * Runs the first step at once, and returns an effect for the remaining steps, if there are any.
 * That effect lets the event loop run before each step. A query that uses `copied` passes the
 * node's `detach` function, which it gets from the service `CurrentRead`.
 */
export const begin = <T>(steps: Steps<T>, detach: Detach = Effect.sync): Effect.Effect<T> => {
  const step = steps.next()
  if (step.done === true) return Effect.succeed(step.value)
  const copying: Copying | void = step.value
  return Effect.andThen(copying ? detach(copying.copy, copying.isBrief) : Effect.yieldNow, run(steps, detach))
}

/** Like `begin`, but runs the first step only when the effect runs. */
export const run = <T>(steps: Steps<T>, detach?: Detach): Effect.Effect<T> => Effect.suspend(() => begin(steps, detach))

const chunkItems = 512

function* merged<T>(a: ReadonlyArray<T>, b: ReadonlyArray<T>, order: (a: T, b: T) => number, pace: Pace) {
  const all: Array<T> = []
  let j = 0
  for (const item of a) {
    for (let other = b[j]; other !== undefined && order(other, item) < 0; other = b[++j]) all.push(other)
    all.push(item)
    if (pace.isDue(0.1)) yield
  }
  for (; j < b.length; j++) all.push(b[j] as T)
  return all
}

/** Returns the items in order. */
export function* sorted<T>(items: ReadonlyArray<T>, order: (a: T, b: T) => number, pace: Pace): Steps<Array<T>> {
  if (items.length <= chunkItems) return items.toSorted(order)
  const middle = Math.ceil(items.length / 2)
  const a = yield* sorted(items.slice(0, middle), order, pace)
  if (pace.isDue(chunkItems / 2)) yield
  return yield* merged(a, yield* sorted(items.slice(middle), order, pace), order, pace)
}
