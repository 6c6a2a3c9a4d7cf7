/**
 * Work that begins when its function is called, and needs a fiber only if it has to wait. Resuming
 * a fiber costs more than most steps of a single request.
 *
 * An *eager* function returns an `Exit` if its work is complete, and otherwise the rest of the
 * work, which its caller must run exactly once. `Effect.fnUntracedEager` makes such functions.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Marks from "../composition/Marks.ts"

type Operation = (...given: ReadonlyArray<never>) => Effect.Effect<unknown, unknown>

/**
 * Turns an eager function into an ordinary one, which does nothing until its effect runs. A service
 * exposes the ordinary function, and this module's `of` retrieves the eager function from it.
 */
export const lazy = <P extends ReadonlyArray<unknown>, A, E = never>(
  eager: (...given: P) => Effect.Effect<A, E>
): (...given: P) => Effect.Effect<A, E> => {
  const ordinary = (...given: P): Effect.Effect<A, E> => Effect.suspend(() => eager(...given))
  Marks.eagerForm.set(ordinary, eager)
  return ordinary
}

/**
 * Returns the eager function behind the method `service[name]`, which `lazy` has made. If a program
 * has replaced that method, there is no eager function. This then returns a function that calls the
 * replacement only when its effect runs.
 */
export const of = <K extends string, S extends Readonly<Record<K, Operation>>>(service: S, name: K): S[K] => {
  // Call the replacement as a method of `service`, because it may use `this`.
  const inFiber: Operation = (...given) => Effect.suspend(() => service[name](...given))
  return (Marks.eagerForm.get(service[name]) ?? inFiber) as S[K]
}

/** Returns true if eager work has succeeded. */
const isDone = (begun: Effect.Effect<unknown, unknown>): boolean =>
  begun === Exit.void || (Exit.isExit(begun) && begun._tag === "Success")

/** Calls the eager function `next` once `begun`, the result of an eager function, has succeeded. */
export const andThen = <E>(
  begun: Effect.Effect<unknown, E>,
  next: () => Effect.Effect<void, E>
): Effect.Effect<void, E> => isDone(begun) ? next() : Effect.flatMap(begun, next)

/** Calls the eager function `work` for each item, when the work on the previous one has ended. */
export const forEach = <A, E>(
  items: Iterator<A, unknown>,
  work: (item: A) => Effect.Effect<void, E>
): Effect.Effect<void, E> => {
  for (let next = items.next(); next.done !== true; next = items.next()) {
    const begun = work(next.value)
    if (!isDone(begun)) return Effect.flatMap(begun, () => forEach(items, work))
  }
  return Exit.void
}

/** An eager function that does the next piece of work, or returns `undefined` if there is none. */
type Work<E> = () => Effect.Effect<unknown, E> | undefined

/** Does all the work that needs no fiber. Returns the first piece that needs one, or has failed. */
const untilWaiting = <E>(work: Work<E>): Effect.Effect<unknown, E> | undefined => {
  try {
    let begun = work()
    while (begun !== undefined && isDone(begun)) begun = work()
    return begun
  } catch (defect) {
    return Exit.die(defect)
  }
}

/** Does pieces of work one after the other, and sleeps while there are none. */
export class Loop {
  /** The function that wakes the loop. It is set only while the loop sleeps. */
  #proceed: (() => void) | undefined

  /**
   * Makes a sleeping loop look for work at once. Does nothing if the loop is busy or not running.
   */
  wake(): void {
    this.#proceed?.()
  }

  /** Runs the loop until a piece of work fails. */
  run<E>(work: Work<E>): Effect.Effect<never, E> {
    const sleep = Effect.callback<unknown, E>((resume) => {
      let isInterrupted = false
      const next: Work<E> = () => isInterrupted ? undefined : work()
      const proceed = (): void => {
        this.#proceed = undefined
        const rest = untilWaiting(next)
        if (rest !== undefined) resume(rest)
        else if (!isInterrupted) this.#proceed = proceed
      }
      proceed()
      return Effect.sync(() => {
        isInterrupted = true
        this.#proceed = undefined
      })
    })
    return Effect.forever(sleep, { disableYield: true })
  }
}
