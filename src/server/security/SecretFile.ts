/**
 * Reads the files that settings name. Secrets are in files because every process of a machine can
 * read command lines. Programs can also pass PEM text instead of the path of its file.
 */
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import { readFile, stat } from "node:fs/promises"
import * as PemText from "../../layers/wire/PemText.ts"
import * as TextFile from "../../layers/wire/TextFile.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { shellWord } from "../../services/text/Wording.ts"
import { invalid } from "../ServerError.ts"

const reading = <A>(name: string, path: string, read: () => Promise<A>): Effect.Effect<A, SettingsError> =>
  Effect.tryPromise({
    try: read,
    catch: (error) => invalid(`${name} ${path}: ${error instanceof Error ? error.message : String(error)}`)
  })

/**
 * Names a setting and its file for an error message, such as "--tls-key key.pem". If `given` is PEM
 * text instead of a path, returns only `name`, because the text may be secret.
 */
export const named = (name: string, given: string): string =>
  PemText.textIn(given) === undefined ? `${name} ${given}` : name

/** Reads a file that isn't secret. */
export const readPublic = (name: string, given: string): Effect.Effect<string, SettingsError> => {
  const text = PemText.textIn(given)
  return text === undefined
    ? reading(name, given, async () => TextFile.decode(await readFile(given)))
    : Effect.succeed(text)
}

/**
 * The permission bits that a secret file must not have: any access for others, and writing by its
 * group.
 */
const forbiddenBits = 0o027

/** Reads a secret file. Refuses it if users other than its owner and group can read it. */
export const readSecret = (name: string, path: string): Effect.Effect<Redacted.Redacted, SettingsError> =>
  Effect.gen(function*() {
    const text = PemText.textIn(path)
    if (text !== undefined) return Redacted.make(text)
    const { mode } = yield* reading(name, path, () => stat(path))
    if (process.platform !== "win32" && (mode & forbiddenBits) !== 0) {
      return yield* invalid(
        `${name} ${path}: others may read or change it (mode ${
          (mode & 0o777).toString(8).padStart(4, "0")
        }): chmod 600 ${shellWord(path)}`
      )
    }
    return Redacted.make(yield* reading(name, path, async () => TextFile.decode(await readFile(path))))
  })

/** Returns a text that changes when one of the files changes, including the target of a link. */
export const fingerprint = (paths: ReadonlyArray<string>): Effect.Effect<string> =>
  Effect.promise(async () => {
    const all = await Promise.allSettled(paths.map((path) => stat(path)))
    return all.map((one) =>
      one.status === "rejected" ? "-" : `${one.value.ino} ${one.value.mtimeMs} ${one.value.size} ${one.value.mode}`
    ).join(", ")
  })
