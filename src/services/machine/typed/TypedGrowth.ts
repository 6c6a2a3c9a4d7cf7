/**
 * Lets typed state machines tell the leader which commands to accept when memory is full, and which
 * to refuse because the machine has reached a limit of its own.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as Reply from "../encoding/Reply.ts"
import type { Codec } from "../encoding/ValueCodec.ts"

export interface Shrinking<C> {
  /**
   * Returns true for a command that makes the state no larger. The leader accepts such a command
   * even when the memory is full. Only the leader calls this function, so servers need not agree on
   * it, and a new version of a program may add or change it.
   */
  readonly shrinks?: ((command: C) => boolean) | undefined
}

export interface OwnLimit<S, C> {
  /**
   * Returns true if the leader must refuse a command with `DiskFull`. `state` doesn't yet reflect
   * the commands that are accepted but not applied, so check exact limits in `apply`.
   */
  readonly isFullFor?: ((command: C, state: S) => boolean) | undefined
}

const isPlainFunction = (value: unknown): boolean => Object.prototype.toString.call(value) === "[object Function]"

/** Returns an error message if these options are invalid. */
export const problem = (options: { readonly shrinks?: unknown; readonly isFullFor?: unknown }): string | undefined => {
  const names = ["shrinks", "isFullFor"] as const
  const wrong = names.find((name) => options[name] !== undefined && !isPlainFunction(options[name]))
  return wrong && `${wrong} must be a function that returns true or false for a command, and cannot be async`
}

/**
 * Turns `test` into a function of encoded commands. If `test` throws or returns no boolean, the
 * result is false, because a faulty `test` must not stop the leader. The first such failure is
 * logged, with the logger of the layer that builds the machine.
 */
export const overBytes = <C>(
  name: string,
  { decode }: Codec<C>,
  test: (command: C) => unknown
): (bytes: Uint8Array) => boolean => {
  const run = Effect.runForkWith(Fiber.getCurrent()?.context ?? Context.empty())
  const warning = Effect.logWarning(`${name} of a state machine has failed, which counts as false`)
  let hasWarned = false
  const failed = (reason: string): false => {
    if (!hasWarned) run(Effect.annotateLogs(warning, { problem: reason }))
    hasWarned = true
    return false
  }
  return (bytes) => {
    const command = Result.try(() => decode(bytes))
    if (Result.isFailure(command)) return false
    try {
      const answer = test(command.success)
      if (typeof answer === "boolean") return answer
      // An unhandled rejection would end the process.
      if (answer instanceof Promise) answer.catch(() => {})
      return failed(`it must return true or false, but its result has the type ${typeof answer}`)
    } catch (cause) {
      return failed(Reply.describe(cause))
    }
  }
}
