/** Reads the file that a command was given, or standard input for `-`. */
import * as Effect from "effect/Effect"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import { readFileSync } from "node:fs"
import * as TextFile from "../../layers/wire/TextFile.ts"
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

/** Returns the text of a file's bytes. Fails unless they are text in UTF-8. */
export const decode = (file: string, bytes: Uint8Array): Effect.Effect<string, CommandFailed> => {
  const text = TextFile.decode(bytes)
  return text === undefined
    ? Effect.fail(usageError(`${describeFile(file)}: ${TextFile.notUtf8}`))
    : Effect.succeed(text)
}

/** Reads the whole file as text. */
export const readText = (file: string, content: string): Effect.Effect<string, CommandFailed, Stdio.Stdio> =>
  Effect.flatMap(read(file, content), (bytes) => decode(file, bytes))
