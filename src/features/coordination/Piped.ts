/** Lets locks, semaphores and elections take their work from a pipe. */
import * as Effect from "effect/Effect"

/**
 * Adds a second form to `run`, whose argument number `at` is the work, counted from 0. Without that
 * argument, it returns a function of an effect. Effect's `dual` can move only the first argument.
 */
export const piped = <Forms>(at: number, run: (...args: Array<never>) => unknown): Forms =>
  ((...args: ReadonlyArray<unknown>): unknown =>
    args.length > at + 1 || args[at] instanceof Promise || typeof args[at] === "function" || Effect.isEffect(args[at])
      ? run(...args as Array<never>)
      : (work: unknown) => run(...args.toSpliced(at, 0, () => work) as Array<never>)) as Forms
