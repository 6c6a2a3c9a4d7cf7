/** The flags for CA and token files, and the token in the environment variable `TITAN_TOKEN`. */
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import type * as RaftClientHttp from "../../layers/client-protocol/RaftClientHttp.ts"
import * as PemText from "../../layers/wire/PemText.ts"
import * as SecretFile from "../../server/security/SecretFile.ts"
import { type CommandFailed, invalidSettings, usageError } from "../ExitCodes.ts"
import * as Sources from "./Sources.ts"

export interface Given {
  readonly ca: Option.Option<string>
  readonly tokenFile: Option.Option<string>
}

export const tokenFile = Sources.file("token-file", {
  meaning:
    "File with a token from titan token new, mode 0600; or put the token itself into TITAN_TOKEN. No flag takes a token, because every user of a machine can read command lines"
}).pipe(Flag.optional)

const variable = Sources.secret(
  "token",
  "A token from titan token new, used without --token-file"
)

export const flags = {
  ca: Sources.file("ca", {
    meaning: "PEM file with the CAs that issued the servers' certificates",
    otherwise: "the CAs of the system"
  }).pipe(Flag.optional),
  tokenFile
}

/**
 * Refuses a token that isn't a valid header value. Otherwise the HTTP library would refuse it, with
 * an error that quotes the secret.
 */
const valid = (token: Redacted.Redacted, from: string): Effect.Effect<Redacted.Redacted, CommandFailed> => {
  const text = Redacted.value(token).trim()
  const hint = /\ssha256:/.test(text) ? ". A server takes the file with hashes as --tokens (TITAN_TOKENS)" : ""
  return /^[\x21-\x7e]+$/.test(text)
    ? Effect.succeed(Redacted.make(text))
    : Effect.fail(usageError(`${from}: expected a single token without spaces${hint}`))
}

/**
 * Caches the token of each `--token-file`, keyed by the flag's parsed value. A command may need the
 * token for several clients, and the file may be a pipe, which can be read only once.
 */
const known = new WeakMap<Given["tokenFile"], Redacted.Redacted>()

/** Returns the token of this command, if it has one. */
export const token = Effect.fnUntraced(function*({ tokenFile }: Pick<Given, "tokenFile">) {
  const before = known.get(tokenFile)
  if (before !== undefined) return before
  if (Option.isSome(tokenFile)) {
    const path = tokenFile.value
    const secret = yield* Effect.mapError(SecretFile.readSecret("--token-file", path), invalidSettings)
    const read = yield* valid(secret, `--token-file ${path}`)
    known.set(tokenFile, read)
    return read
  }
  const said = yield* variable
  return said === undefined ? undefined : yield* valid(said, "TITAN_TOKEN")
})

/** Reads the token and the CA file, and returns them as options for a client. */
export const read = (given: Given): Effect.Effect<RaftClientHttp.Security, CommandFailed> =>
  Effect.gen(function*() {
    const ownToken = yield* token(given)
    const ca = Option.isNone(given.ca)
      ? undefined
      : yield* Effect.mapError(SecretFile.readPublic("--ca", given.ca.value, PemText.notUtf8), invalidSettings)
    if (ca !== undefined && !/-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----/.test(ca)) {
      return yield* usageError(
        `--ca ${Option.getOrElse(given.ca, () => "")}: it contains no PEM certificate`
      )
    }
    return { tls: { ca }, token: ownToken }
  })
