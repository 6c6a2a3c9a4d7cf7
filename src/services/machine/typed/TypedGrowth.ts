/** Lets typed state machines tell the leader which commands need room. */
import type { Codec } from "../encoding/ValueCodec.ts"

export interface Shrinking<C> {
  /**
   * Returns true for a command that makes the state no larger. The leader accepts it even when the
   * memory is full. Only the leader asks, so a new version of a program may add or change it.
   */
  readonly shrinks?: ((command: C) => boolean) | undefined
}

export interface OwnLimit<S, C> {
  /**
   * Returns true if the leader must refuse a command with `DiskFull`. `state` lacks the commands
   * that are not applied yet, so check exact limits in `apply`.
   */
  readonly isFullFor?: ((command: C, state: S) => boolean) | undefined
}

/** Returns the problem of these options, if there is one. */
export const problem = (options: { readonly shrinks?: unknown; readonly isFullFor?: unknown }): string | undefined => {
  const names = ["shrinks", "isFullFor"] as const
  const wrong = names.find((name) => options[name] !== undefined && typeof options[name] !== "function")
  return wrong && `${wrong} must be a function that returns true or false for a command`
}

/** Returns `test` for encoded commands. An exception counts as false: it must not stop a leader. */
export const overBytes = <C>({ decode }: Codec<C>, test: (command: C) => boolean) => (bytes: Uint8Array): boolean => {
  try {
    const answer: unknown = test(decode(bytes))
    return answer === true
  } catch {
    return false
  }
}
