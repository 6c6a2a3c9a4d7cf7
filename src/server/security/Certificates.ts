/** Loads a server's certificate, its key and its CAs, and checks them before they are used. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import { createPrivateKey, X509Certificate } from "node:crypto"
import { createSecureContext, type SecureContext, type SecureContextOptions } from "node:tls"
import type { NodeId } from "../../domain/NodeId.ts"
import * as Tls from "../../layers/http/Tls.ts"
import * as PemText from "../../layers/wire/PemText.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { invalid } from "../ServerError.ts"
import { SettingNames } from "../settings/SettingNames.ts"
import * as SecretFile from "./SecretFile.ts"

/** Paths of PEM files. Programs can also give the PEM text itself. */
export interface Files {
  readonly certificate: string
  readonly key: string
  readonly ca: string
}

/** The checked content of the files. */
export interface Loaded {
  readonly options: SecureContextOptions
  readonly context: SecureContext
  readonly validUntil: Date
  /**
   * The earliest expiry among the CAs that vouch for the server's certificate, from its direct
   * issuer up to the root CA.
   */
  readonly caValidUntil: Date
}

const blocks = (pem: string): ReadonlyArray<string> =>
  pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []

const parseCertificates = (name: string, pem: string) =>
  Effect.try({
    try: () => blocks(pem).map((block) => new X509Certificate(block)),
    catch: (error) => invalid(`${name}: ${error instanceof Error ? error.message : String(error)}`)
  }).pipe(
    Effect.filterOrFail(
      ([first]) => first !== undefined,
      () => invalid(`${name}: it contains no PEM certificate`)
    )
  )

const chainMax = 8

/**
 * Returns the time until which the first certificate of `chain` is trusted: the earliest expiry
 * among its issuers, up to a root CA in `given`. The chain's other certificates may be intermediate
 * issuers. Returns `undefined` if the issuers lead to no such CA.
 */
const trustedUntil = (
  chain: ReadonlyArray<X509Certificate>,
  given: ReadonlyArray<X509Certificate>
): Date | undefined => {
  // Prefer the CA with the latest expiry. A renewed CA keeps its key, so if the CA file has both
  // the old and the new certificate, both match.
  const cas = given.toSorted((a, b) => b.validToDate.getTime() - a.validToDate.getTime())
  let one = chain[0]
  let until = Infinity
  for (let depth = 0; one !== undefined && depth < chainMax; depth++) {
    const issuedIt = (issuer: X509Certificate) =>
      one !== undefined && one.checkIssued(issuer) && one.verify(issuer.publicKey)
    const ca = cas.find(issuedIt)
    one = ca ?? chain.find(issuedIt)
    if (one !== undefined) until = Math.min(until, one.validToDate.getTime())
    // OpenSSL trusts only chains that end at a self-signed CA.
    if (ca?.checkIssued(ca) === true) return new Date(until)
  }
  return undefined
}

const hasKey = (certificate: X509Certificate, key: Redacted.Redacted): boolean => {
  try {
    return certificate.checkPrivateKey(createPrivateKey(Redacted.value(key)))
  } catch {
    return false
  }
}

/** Loads the files of server `id`. The error for a file that can't work names its setting. */
export const load = (files: Files, id: NodeId): Effect.Effect<Loaded, SettingsError> =>
  Effect.gen(function*() {
    const name = yield* SettingNames
    const names: Files = {
      certificate: SecretFile.named(name("certificate"), files.certificate),
      key: SecretFile.named(name("key"), files.key),
      ca: SecretFile.named(name("ca"), files.ca)
    }
    const certificate = yield* SecretFile.readPublic(name("certificate"), files.certificate, PemText.notUtf8)
    const key = yield* SecretFile.readSecret(name("key"), files.key, PemText.notUtf8)
    const ca = yield* SecretFile.readPublic(name("ca"), files.ca, PemText.notUtf8)
    const chain = yield* parseCertificates(names.certificate, certificate)
    const cas = yield* parseCertificates(names.ca, ca)
    const [own] = chain
    if (own === undefined || !Tls.names(own, id)) {
      const named = own === undefined ? "nobody" : Tls.named(own)
      return yield* invalid(
        `${names.certificate}: it names ${named}; a server's certificate must have its id, ${id}, as a DNS name`
      )
    }
    if (!hasKey(own, key)) {
      return yield* invalid(
        `${names.key}: it must be the key of ${names.certificate}, in PEM and without a passphrase`
      )
    }
    const caValidUntil = trustedUntil(chain, cas)
    if (caValidUntil === undefined) {
      return yield* invalid(
        `${names.certificate}: no CA in ${names.ca} issued it, so the other servers would not trust it`
      )
    }
    const options = Tls.contextOptions({ certificate, key, ca })
    const context = yield* Effect.try({
      try: () => createSecureContext(options),
      catch: (error) => invalid(`${names.certificate}: ${error instanceof Error ? error.message : error}`)
    })
    return { options, context, validUntil: own.validToDate, caValidUntil }
  })

const dayMs = 86_400_000
const soonDays = 30

/** Returns a message about the certificate's expiry, with the log level that its urgency needs. */
const expiry = (of: string, validUntil: Date, nowMs: number) => {
  const days = Math.floor((validUntil.getTime() - nowMs) / dayMs)
  const until = validUntil.toISOString()
  if (validUntil.getTime() <= nowMs) {
    return {
      log: Effect.logError,
      text: `${of} expired on ${until} and is no longer trusted: renew it`
    }
  }
  return days >= soonDays
    ? { log: Effect.logInfo, text: `${of} is valid until ${until}` }
    : { log: Effect.logWarning, text: `${of} expires in ${days} days, on ${until}: renew it` }
}

/**
 * Returns a function that logs how long a certificate is valid. It doesn't repeat the same message.
 */
export const makeReport = (node: NodeId) => {
  const said = new Map<string, string>()
  const report = (of: string, validUntil: Date) =>
    Effect.flatMap(Clock.currentTimeMillis, (nowMs) => {
      const { log, text } = expiry(of, validUntil, nowMs)
      if (text === said.get(of)) return Effect.void
      said.set(of, text)
      return Effect.annotateLogs(log(text), { node })
    })
  return ({ caValidUntil, validUntil }: Pick<Loaded, "caValidUntil" | "validUntil">): Effect.Effect<void> =>
    Effect.andThen(
      report("this server's certificate", validUntil),
      report("the CA of this server's certificate", caValidUntil)
    )
}

/** Fails if the renewed certificate has expired, so that the server keeps its current one. */
export const refuseExpired = Effect.fnUntraced(function*(
  loaded: Loaded,
  files: Files
): Effect.fn.Return<Loaded, SettingsError> {
  if (loaded.validUntil.getTime() > (yield* Clock.currentTimeMillis)) return loaded
  const certificate = SecretFile.named((yield* SettingNames)("certificate"), files.certificate)
  return yield* invalid(`${certificate}: it expired on ${loaded.validUntil.toISOString()}`)
})
