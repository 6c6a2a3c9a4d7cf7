/** The flags and arguments that `titan lock` and `titan elect` share. */
import * as Argument from "effect/cli/Argument"
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { hostname } from "node:os"
import { ttlMsMin, ttlSecondsDefault } from "../../features/coordination/Limits.ts"
import { parseTimes } from "../../features/coordination/LockOptions.ts"
import { duration } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import * as Executable from "../Executable.ts"
import { type CommandFailed, runnerExitCodes, usageError } from "../ExitCodes.ts"
import * as Sources from "../settings/Sources.ts"
import * as Duration from "../text/Duration.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import type { Command } from "./RunWhileHeld.ts"

export const command = Argument.String("COMMAND").pipe(
  Argument.variadic(),
  Argument.withDescription(
    "The command to run, after --, with its arguments. No shell is involved. It gets the variables TITAN_LOCK_TOKEN (the fencing token), TITAN_LOCK_NAME and TITAN_LOCK_KEY"
  )
)

export const flags = {
  ttl: Flag.String("ttl").pipe(
    Flag.withDefault(`${ttlSecondsDefault}s`),
    Flag.withDescription(
      `How long others wait if this machine dies. The command ends if no server is reachable for about this time; default ${ttlSecondsDefault}s`
    )
  ),
  grace: PlainFlag.optionalText(
    "grace",
    "Time between SIGTERM and the end of --ttl for a command that has to stop, at most half of it; default: a fifth of it"
  ),
  finishWithin: PlainFlag.optionalText(
    "finish-within",
    "Time for which the command may go on after SIGTERM or SIGINT, such as 30s, before it gets the signal itself; a second signal ends this time; default: none"
  ),
  label: Flag.String("label").pipe(
    Flag.withDefault(hostname()),
    Flag.withDescription("Text that identifies this program in lists; default: the name of this machine")
  )
}

/** The text about exit codes in the help of `titan lock` and `titan elect`. */
export const exitCodes = `Exit codes: the command's; Titan's own: ${
  runnerExitCodes.map(([code, meaning]) => `${code} ${meaning}`).join(", ")
}`

export interface Given {
  readonly name: string
  readonly command: ReadonlyArray<string>
  readonly ttl: string
  readonly grace: Option.Option<string>
  readonly finishWithin: Option.Option<string>
  readonly label: string
}

/**
 * Returns the command after `--`, or fails if it can't be run. Call this before taking the lock.
 */
export const readCommand = Effect.fnUntraced(function*(
  called: string,
  given: Given,
  argument = "NAME"
): Effect.fn.Return<Command, CommandFailed> {
  const sources = yield* Sources.Sources
  const { command: words = [] } = sources
  const example = `titan ${called} ${given.name} -- COMMAND`
  if (process.platform === "win32") {
    return yield* usageError(`titan ${called} needs Linux or macOS, because it ends commands with signals`)
  }
  if (words.length === 0 || words.length < given.command.length) {
    return yield* usageError(`put the command after --, as in ${example}`)
  }
  const missing = Executable.missingArgument(called, [argument], given, sources)
  if (missing !== undefined) return yield* missing
  const unclear = words.find((word) => Client.argumentProblem(word) !== undefined)
  if (unclear !== undefined) {
    return yield* usageError(`the argument ${JSON.stringify(unclear)} ${Client.argumentProblem(unclear)}`)
  }
  const problem = Executable.executableProblem(words[0] ?? "")
  if (problem !== undefined) return yield* problem
  const ttlMs = yield* Duration.parseMs("--ttl", given.ttl)
  if (ttlMs < ttlMsMin) return yield* usageError(`--ttl ${given.ttl}: expected at least 1s`)
  const grace = Option.isNone(given.grace) ? {} : { grace: yield* Duration.parseMs("--grace", given.grace.value) }
  const { graceMs } = parseTimes({ ttl: ttlMs, ...grace })
  const finishMs = Option.isNone(given.finishWithin)
    ? 0
    : yield* Duration.parseMs("--finish-within", given.finishWithin.value, 0)
  if (graceMs > ttlMs / 2) {
    return yield* usageError(`--grace ${duration(graceMs)}: expected at most half of --ttl`)
  }
  return { words, ttlMs, graceMs, finishMs }
})

/** Returns the options for the functions of `Lock` and `Election`. */
export const ofLock = ({ label }: Given, { graceMs, ttlMs }: Command) => ({ ttl: ttlMs, grace: graceMs, label })
