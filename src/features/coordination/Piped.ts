/**
 * Lets the functions of locks, semaphores and elections be used in `pipe`, as in `work.pipe(…)`.
 */
import * as Effect from "effect/Effect"

/**
 * Makes `run` usable in a pipe. `at` is the index of the argument of `run` that holds the work,
 * such as the callback of `withLock`. A call without that argument returns a function that takes
 * the work as an effect. Effect's `dual` can't do this, because it moves only the first argument.
 */
export const piped = <Forms>(at: number, run: (...args: Array<never>) => unknown): Forms =>
  ((...args: ReadonlyArray<unknown>): unknown =>
    args.length > at + 1 || args[at] instanceof Promise || typeof args[at] === "function" || Effect.isEffect(args[at])
      ? run(...args as Array<never>)
      : (work: unknown) => run(...args.toSpliced(at, 0, () => work) as Array<never>)) as Forms
