/** Exit codes, and the error that ends a command. */
import * as Data from "effect/Data"

export const failed = 1
export const usage = 2
export const notMet = 3
export const unavailable = 4

/** The exit codes and their meanings, as the help text lists them. */
export const exitCodes: ReadonlyArray<readonly [code: number, meaning: string]> = [
  [0, "done"],
  [failed, "failed"],
  [usage, "usage error"],
  [notMet, "not found or condition not met"],
  [unavailable, "cluster unavailable"]
]

/**
 * Ends the process with `exitCode` and prints `message` on stderr. `--json` also prints `tag` and
 * `outcome`.
 */
export class CommandFailed extends Data.TaggedError("CommandFailed")<{
  readonly exitCode: number
  readonly message: string
  readonly tag?: string
  readonly outcome?: string
  /** The part of the data to which a limited token has no right. */
  readonly part?: string | undefined
}> {}

/**
 * `titan lock` and `titan elect` exit with the code of the command that they run. So that scripts
 * can tell Titan's own failures from the command's, this number is added to Titan's codes:
 * "condition not met" is 123 instead of 3.
 */
const ownCodesFrom = 120

export const heldByOthers = ownCodesFrom + notMet

/** The exit codes of `titan lock` and `titan elect`, as their help texts list them. */
export const runnerExitCodes: ReadonlyArray<readonly [code: number, meaning: string]> = [
  [failed, "failed before the command could run, for example because no server accepts the token"],
  [usage, "usage error"],
  [ownCodesFrom + failed, "the lock was lost, so the command was stopped"],
  [heldByOthers, "others hold the lock"],
  [ownCodesFrom + unavailable, "cluster unavailable"],
  [126, "the command is not executable"],
  [127, "the command was not found"]
]

/**
 * Adds `ownCodesFrom` to the exit code of an error, for commands such as `titan lock`. Errors that
 * the caller has to correct, such as a wrong flag or token, keep their code.
 */
export const asRunner = (error: CommandFailed): CommandFailed =>
  error.exitCode === usage || error.exitCode > unavailable || (error.exitCode === failed && error.tag !== "LockLost")
    ? error
    : new CommandFailed({ ...error, message: error.message, exitCode: ownCodesFrom + error.exitCode })

/** Ends the process with the exit code of a command that it has run, and prints nothing. */
export class CommandExited extends Data.TaggedError("CommandExited")<{ readonly exitCode: number }> {}

/** An error for invalid flags or settings. The command has done nothing. */
export const usageError = (message: string): CommandFailed =>
  new CommandFailed({ exitCode: usage, message, tag: "Usage" })

/**
 * Turns an error about a server's settings into a usage error. The message stays as it is, because
 * it already names the flags.
 */
export const invalidSettings = ({ message }: { readonly message: string }): CommandFailed => usageError(message)
