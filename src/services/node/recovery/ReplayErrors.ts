/**
 * Builds the errors for the replay of restored log entries (`Replay.ts`). The replay uses the same
 * checks as a running node, but the advice in those checks' errors doesn't apply to a restore.
 */
import * as Effect from "effect/Effect"
import { CommandUnreadable } from "../../machine/compatibility/CommandGuard.ts"
import { describe } from "../../machine/encoding/Reply.ts"
import { StorageError } from "../../Storage.ts"

const unsupported = (problem: string): StorageError =>
  new StorageError({
    reason: "Unsupported",
    path: "state machine",
    message: `the replay of the restored entries stopped: ${problem}. ` +
      "Start the version of the program that ran at that time, or restore with an earlier --at-revision"
  })

/**
 * Turns the error of a check into that of a replay. It replaces the check's advice, which assumes
 * that the original cluster still runs.
 */
const toError = (cause: unknown): StorageError => {
  if (cause instanceof CommandUnreadable) return unsupported(cause.problem)
  if (!(cause instanceof StorageError)) return unsupported(cause instanceof Error ? cause.message : describe(cause))
  return cause.reason === "Unsupported" && cause.problem !== undefined ? unsupported(cause.problem) : cause
}

/**
 * Rewrites the errors of a replay. It also converts defects, because a machine reports a defect if
 * it can't read a state or a command.
 */
export const explained = <A>(replay: Effect.Effect<A, StorageError>): Effect.Effect<A, StorageError> =>
  Effect.catchDefect(Effect.mapError(replay, toError), (defect) => Effect.fail(toError(defect)))
