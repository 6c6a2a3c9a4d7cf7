/** Tells the log and the caller about commands that have failed in a machine's handler. */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"

export interface Failure {
  readonly index: LogIndex
  readonly message: string
  readonly cause: unknown
}

/**
 * Returns the place where an error was thrown. Only the log gets it, because the reply to a command
 * must be the same on all servers.
 */
const placeOf = (cause: unknown): { readonly at?: string } => {
  try {
    const at = cause instanceof Error ? /^ +at (?!\[)(.+)$/m.exec(cause.stack ?? "")?.[1] : undefined
    return at === undefined ? {} : { at }
  } catch {
    return {}
  }
}

/**
 * Logs the failed commands of a batch in a single line, because a client may repeat a failing
 * command many times.
 */
export const report = ([first, ...others]: ReadonlyArray<Failure>): Effect.Effect<void> =>
  first === undefined ? Effect.void : Effect.annotateLogs(
    Effect.logWarning(
      "A command failed in the state machine and changed nothing; this server continues"
    ),
    {
      index: first.index,
      problem: first.message,
      ...placeOf(first.cause),
      ...(others.length === 0 ? {} : { more: others.length, lastIndex: others.at(-1)?.index })
    }
  )

export const reportUnreadable = (indices: ReadonlyArray<LogIndex>): Effect.Effect<void> =>
  Effect.annotateLogs(
    Effect.logWarning(
      "the schema refuses a committed command, so this server skips it. If it was acknowledged, it is lost here: "
        + "check that the schema is pure, and reads no clock (docs/operations/recover.md#diverged)"
    ),
    { index: indices[0], commands: indices.length }
  )

/** V8 has no code for these errors. A miss only leaves out the advice. */
const ofFrozenObject = /^(?:TypeError: )?Cannot (?:assign to read only|add|define|delete|redefine) property/

/** Explains the error of a handler that has tried to change its frozen state. */
export const withAdvice = (message: string): string =>
  ofFrozenObject.test(message)
    ? `${message}. A handler must not change the state in place: return a changed copy, as in { ...old, total }`
    : message
