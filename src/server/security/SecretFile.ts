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
export const named = (name: string, given: string): string => PemText.isPath(given) ? `${name} ${given}` : name

export const readBytes = (name: string, path: string): Effect.Effect<Buffer, SettingsError> =>
  reading(name, path, () => readFile(path))

/** Reads a file that isn't secret. `notUtf8` is the problem to report if it is not text. */
export const readPublic = Effect.fnUntraced(function*(
  name: string,
  given: string,
  notUtf8: string
): Effect.fn.Return<string, SettingsError> {
  const content = PemText.isPath(given) ? yield* readBytes(name, given) : given
  const text = typeof content === "string" ? content : TextFile.decode(content)
  return text ?? (yield* invalid(`${named(name, given)}: ${notUtf8}`))
})

/**
 * The permission bits that a secret file must not have: any access for others, and writing by its
 * group.
 */
const forbiddenBits = 0o027

const writingBits = 0o022

/** Access of other users to a secret file. */
export interface Exposure {
  readonly problem: string
  readonly isWritable: boolean
}

/** Returns `undefined` if the file has none of the forbidden bits. */
export const exposureOf = Effect.fnUntraced(function*(
  name: string,
  path: string
): Effect.fn.Return<Exposure | undefined, SettingsError> {
  const { mode } = yield* reading(name, path, () => stat(path))
  if (process.platform === "win32" || (mode & forbiddenBits) === 0) return undefined
  const octal = (mode & 0o777).toString(8).padStart(4, "0")
  return {
    problem: `${name} ${path}: others may read or change it (mode ${octal}): chmod 600 ${shellWord(path)}`,
    isWritable: (mode & writingBits) !== 0
  }
})

/** Reads a secret file. Refuses it if users other than its owner and group can read it. */
export const readSecret = (
  name: string,
  path: string,
  notUtf8: string = TextFile.notUtf8
): Effect.Effect<Redacted.Redacted, SettingsError> =>
  Effect.gen(function*() {
    const exposure = PemText.isPath(path) ? yield* exposureOf(name, path) : undefined
    if (exposure !== undefined) return yield* invalid(exposure.problem)
    return Redacted.make(yield* readPublic(name, path, notUtf8))
  })

/** Returns a text that changes when one of the files changes, including the target of a link. */
export const fingerprint = (paths: ReadonlyArray<string>): Effect.Effect<string> =>
  Effect.promise(async () => {
    const all = await Promise.allSettled(paths.map((path) => stat(path)))
    return all.map((one) =>
      one.status === "rejected" ? "-" : `${one.value.ino} ${one.value.mtimeMs} ${one.value.size} ${one.value.mode}`
    ).join(", ")
  })
