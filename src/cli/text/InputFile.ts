/** Reads the file that a command was given, or standard input for `-`. */
import * as Effect from "effect/Effect"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import { readFileSync } from "node:fs"
import { type CommandFailed, usageError } from "../ExitCodes.ts"

const isStdin = (file: string): boolean => file === "-"

/** Returns how error messages name the file. */
export const describeFile = (file: string): string => isStdin(file) ? "standard input" : file

const fromStdin = Effect.gen(function*() {
  const { stdin } = yield* Stdio.Stdio
  return Buffer.concat([...yield* Effect.orDie(Stream.runCollect(stdin))])
})

/**
 * Reads the whole file. Fails if `file` is `-` and standard input is a terminal. That error message
 * uses `content` to say which input was expected.
 */
export const read = (file: string, content: string): Effect.Effect<Buffer, CommandFailed, Stdio.Stdio> => {
  if (!isStdin(file)) {
    return Effect.try({
      try: () => readFileSync(file),
      catch: (error) => usageError(`cannot read ${file}: ${error instanceof Error ? error.message : String(error)}`)
    })
  }
  return process.stdin.isTTY
    ? Effect.fail(usageError(`expected ${content} on standard input; redirect a file to it, or give the name of one`))
    : fromStdin
}
