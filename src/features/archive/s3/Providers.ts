/**
 * Gets credentials from one of AWS's providers. AWS's default chain is not used, because it goes on
 * to another identity after a failure, and finally asks the instance's metadata service.
 */
import type * as Container from "@aws-sdk/credential-provider-http"
import type * as Ini from "@aws-sdk/credential-provider-ini"
import type * as WebIdentity from "@aws-sdk/credential-provider-web-identity"
import type * as Config from "@smithy/core/config"
import type * as Instance from "@smithy/credential-provider-imds"
import * as Effect from "effect/Effect"
import { duration } from "../../../services/text/Wording.ts"
import * as CredentialSource from "./CredentialSource.ts"
import { silenceMsMax } from "./Exchange.ts"
import * as Failure from "./Failure.ts"
import type { Issued } from "./Renewal.ts"

interface Packages {
  readonly readProfiles: () => Promise<CredentialSource.Profiles>
  readonly providers: Readonly<Record<CredentialSource.Source, () => Promise<Issued>>>
}

const ignore = (): void => {}

/**
 * The logger keeps the providers from writing to the console. The cache is off, because other
 * programs may replace the keys in the files.
 */
const options = { logger: { debug: ignore, info: ignore, warn: ignore, error: ignore }, ignoreCache: true }

const load = (region: string): Packages => {
  // Bundlers don't follow these calls, so a program can be bundled without the optional packages.
  const from = process.getBuiltinModule("node:module").createRequire(`${import.meta.dirname ?? __dirname}/`)
  const config: typeof Config = from("@smithy/core/config")
  const ini: typeof Ini = from("@aws-sdk/credential-provider-ini")
  const webIdentity: typeof WebIdentity = from("@aws-sdk/credential-provider-web-identity")
  const container: typeof Container = from("@aws-sdk/credential-provider-http")
  const instance: typeof Instance = from("@smithy/credential-provider-imds")
  // Pass the region, because AWS's clients would otherwise ask the metadata service for it.
  const caller = { callerClientConfig: { region: () => Promise.resolve(region) } }
  // Create a new provider for each call, because a provider would return its cached credentials
  // instead of new ones. `Renewal.ts` does the caching.
  return {
    readProfiles: () => config.parseKnownFiles(options),
    providers: {
      "profile": () => ini.fromIni({ ...options })(caller),
      "web identity": () => webIdentity.fromTokenFile(options)(caller),
      "container's role": () => container.fromHttp({ ...options, maxRetries: 0, timeout: 5000 })(),
      "instance's role": () => instance.fromInstanceMetadata(options)()
    }
  }
}

/**
 * Returns a short reason for an error. Replaces the messages of JSON parsers and of a
 * `credential_process`, because they quote text that may contain secrets.
 */
const reasonOf = (error: unknown): string => {
  const text = error instanceof Error ? error.message || error.name : String(error)
  if (text.includes("JSON")) return "the answer is not valid JSON"
  return text.startsWith("Command failed")
    ? "its credential_process failed"
    : Failure.inOneLine(text.split("\n")[0] ?? "")
}

const notInstalled = (error: unknown): Failure.Failure =>
  Failure.permanent(
    `an archive in S3 without keys needs AWS's credential providers, which could not be loaded (${reasonOf(error)}). ` +
      "Install titan-raft with its optional dependencies, also beside a bundled program, or set AWS_ACCESS_KEY_ID " +
      "and AWS_SECRET_ACCESS_KEY"
  )

/**
 * Returns an effect that gets new credentials. Fails without sending a request if AWS's optional
 * packages are missing, or no source of credentials is configured. It takes no environment as a
 * parameter, because the providers read `process.env` themselves.
 */
export const make = Effect.fnUntraced(function*(
  region: string
): Effect.fn.Return<Effect.Effect<Issued, Failure.Failure>, Failure.Failure> {
  const { providers, readProfiles } = yield* Effect.try({ try: () => load(region), catch: notInstalled })
  const choose = Effect.flatMap(Effect.promise(readProfiles), (profiles) => {
    const choice = CredentialSource.choose(process.env, profiles)
    return typeof choice === "string" ? Effect.succeed(choice) : Effect.fail(Failure.permanent(choice.problem))
  })
  const ask = (source: CredentialSource.Source): Effect.Effect<Issued, Failure.Failure> =>
    Effect.tryPromise({ try: providers[source], catch: reasonOf }).pipe(
      Effect.timeoutOrElse({
        duration: silenceMsMax,
        orElse: () => Effect.fail(`no answer for ${duration(silenceMsMax)}`)
      }),
      Effect.filterOrFail(
        ({ accessKeyId, secretAccessKey, sessionToken = "" }) =>
          Boolean(accessKeyId && secretAccessKey) && CredentialSource.fitsHeader(accessKeyId + sessionToken),
        () => "a key is empty or has invalid characters"
      ),
      Effect.mapError((reason) =>
        Failure.transient(`the ${source} gave no credentials (${reason}). Check its settings and the network`)
      )
    )
  return yield* Effect.as(choose, Effect.flatMap(choose, ask))
})
