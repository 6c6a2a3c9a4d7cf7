/** Runs the command of `titan watch PREFIX -- COMMAND` for one change. */
import * as Effect from "effect/Effect"
import type { PlatformError } from "effect/PlatformError"
import * as ChildProcess from "effect/process/ChildProcess"
import * as Stream from "effect/Stream"
import type { Change } from "../../layers/kv/KeyValueClient.ts"
import { keyJson } from "../../server/api/store/KeyRanges.ts"
import { CommandFailed, failed } from "../ExitCodes.ts"
import * as KeyFormatting from "./KeyFormatting.ts"

/**
 * Returns the environment variables that describe the change to the command. A key that is not
 * text, or has a zero byte, can't be put into a variable and is passed in base64 instead.
 */
const changeVariables = (change: Change): Record<string, string> => {
  const { revision, type } = change
  const named = keyJson(change.keyBytes)
  const key = "key" in named && !named.key.includes("\0")
    ? { TITAN_WATCH_KEY: named.key }
    : { TITAN_WATCH_KEY_BASE64: Buffer.from(change.keyBytes).toString("base64") }
  return { TITAN_WATCH_TYPE: type, TITAN_WATCH_REVISION: String(revision), ...key }
}

/** A command that is interrupted has this long to end before it is killed. */
const endMsMax = 5000

const changeCommandFailed = (command: string, change: Change, problem: string): CommandFailed =>
  new CommandFailed({
    exitCode: failed,
    message: `${command} ${problem} for the change of ${
      KeyFormatting.key(change)
    }, and the watch has ended. To repeat this change, add --from ${change.revision}`
  })

/**
 * Runs the command and waits until it has ended. The command's standard input is `input` if that is
 * given, and otherwise the key's new value.
 */
export const run = Effect.fnUntraced(function*(
  [command = "", ...args]: ReadonlyArray<string>,
  change: Change,
  input: string | undefined
) {
  const value = change.type === "put" ? change.value : new Uint8Array(0)
  const bytes = input === undefined ? value : new TextEncoder().encode(`${input}\n`)
  const child = yield* ChildProcess.make(command, args, {
    env: changeVariables(change),
    extendEnv: true,
    stdin: Stream.make(bytes),
    stdout: "inherit",
    stderr: "inherit",
    forceKillAfter: endMsMax
  })
  const exitCode = yield* child.exitCode
  if (exitCode !== 0) return yield* changeCommandFailed(command, change, `ended with exit code ${exitCode}`)
}, (effect, [command = ""], change) =>
  effect.pipe(
    Effect.scoped,
    Effect.catchTag(
      "PlatformError",
      ({ message }: PlatformError) => Effect.fail(changeCommandFailed(command, change, `could not be run (${message})`))
    )
  ))
