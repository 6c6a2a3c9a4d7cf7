/**
 * Secures a server with TLS and tokens. An address that other machines can reach needs both, unless
 * the operator allows plaintext. The files with certificates and tokens are checked before the
 * server opens its ports, and are reloaded while it runs (`FileReload.ts`).
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import { lookup } from "node:dns/promises"
import { isIP } from "node:net"
import type { SecureContext, SecureContextOptions } from "node:tls"
import type { NodeId } from "../../domain/NodeId.ts"
import { isLoopbackAddress } from "../../layers/http/LoopbackAddress.ts"
import * as TokenFile from "../../layers/http/TokenFile.ts"
import * as Tokens from "../../layers/http/Tokens.ts"
import * as PemText from "../../layers/wire/PemText.ts"
import * as TextFile from "../../layers/wire/TextFile.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { makeLogGate } from "../../services/observation/LogGate.ts"
import type { Certificate } from "../../services/status/NodeStatus.ts"
import { invalid } from "../ServerError.ts"
import { type Cluster, type Place, placeText } from "../settings/ClusterSettings.ts"
import { type Name, SettingNames } from "../settings/SettingNames.ts"
import * as Certificates from "./Certificates.ts"
import * as FileReload from "./FileReload.ts"
import * as SecretFile from "./SecretFile.ts"

/** The files and switches that secure a server. */
export interface Given {
  readonly certificate?: string | undefined
  readonly key?: string | undefined
  readonly ca?: string | undefined
  readonly tokens?: string | undefined
  readonly allowPlaintext?: boolean
}

/**
 * Returns the three TLS files, or `undefined` without TLS. Fails if only some of them are given.
 */
export const tlsFiles = Effect.fnUntraced(function*(
  { ca, certificate, key }: Pick<Given, "ca" | "certificate" | "key">
): Effect.fn.Return<Certificates.Files | undefined, SettingsError> {
  if (certificate !== undefined && key !== undefined && ca !== undefined) return { certificate, key, ca }
  const name = yield* SettingNames
  const all = { certificate, key, ca }
  const missing = (["certificate", "key", "ca"] as const).filter((one) => all[one] === undefined)
  if (missing.length === 3) return undefined
  return yield* invalid(
    `${missing.map(name).join(" and ")}: missing; a server with TLS needs ${name("certificate")}, ${name("key")} and ${
      name("ca")
    }`
  )
})

/**
 * Returns true if only this machine can reach the host. For a name, checks all of its addresses.
 */
const isLoopback = (host: string): Effect.Effect<boolean> =>
  isIP(host) !== 0 ? Effect.succeed(isLoopbackAddress(host)) : Effect.promise(() =>
    lookup(host, { all: true }).then(
      (found) => found.every(({ address }) => isLoopbackAddress(address)),
      () => false
    )
  )

/**
 * Checks the listening address of a server without TLS. Refuses an address that other machines can
 * reach, or only warns if the operator has set `allowPlaintext`.
 */
const checkPlace = Effect.fnUntraced(function*(
  id: NodeId,
  setting: "listen" | "etcdListen",
  listen: Place,
  given: Given
) {
  if (yield* isLoopback(listen.host)) return
  const place = placeText(listen)
  if (given.allowPlaintext === true) {
    const text =
      "other machines can reach this server, and it has no TLS: anyone on the network path can read and change everything, and anyone who reaches it can pass for a server of the cluster"
    return yield* Effect.annotateLogs(Effect.logWarning(text), { node: id, place })
  }
  const name = yield* SettingNames
  return yield* invalid(
    `${
      name(setting)
    } ${place}: other machines can reach this address, and without TLS they could read and change everything, and pass for a server of the cluster. ` +
      `Give ${name("certificate")}, ${name("key")} and ${
        name("ca")
      } (titan certs dev creates test certificates), or listen on 127.0.0.1, or add ${name("allowPlaintext")}`
  )
})

/**
 * TLS options for incoming and outgoing connections. Call these functions for each connection,
 * because the certificates can be renewed while the server runs.
 */
export interface ServerTls {
  readonly context: () => SecureContext
  readonly options: () => SecureContextOptions
  /** The certificates in use. */
  readonly certificates: () => ReadonlyArray<Certificate>
  /** Calls `listener` whenever the options change. */
  readonly onRenewed: (listener: (options: SecureContextOptions) => void) => void
  /** Reports a failed TLS handshake. */
  readonly failed: (address: string | undefined, error: Error) => void
}

/** The security settings in force. */
export interface Open {
  readonly tls: ServerTls | undefined
  readonly tokens: Tokens.Tokens | undefined
  /**
   * Keeps reloading the certificates and tokens when their files change, until it is interrupted.
   */
  readonly follow: Effect.Effect<never>
}

interface Handshake {
  readonly address: string
  readonly code: string
}

const failedMax = 64

/**
 * Explains the error code of a failed handshake. A client without TLS causes one of two codes,
 * depending on whether it speaks HTTP/1.1 or gRPC.
 */
const callerProblem = (code: string, name: Name): string =>
  /HTTP_REQUEST|WRONG_VERSION_NUMBER/.test(code)
    ? "it did not use TLS: change its URL to https://"
    : /ALERT_(?:BAD_CERTIFICATE|UNKNOWN_CA)/.test(code)
    ? `it does not trust the certificate of this server: give it the file of the CA (${code})`
    : code.endsWith("ALERT_CERTIFICATE_EXPIRED")
    ? "it takes the certificate of this server or its CA for expired: renew it, or check the caller's clock"
    : code === "ERR_SSL_NO_APPLICATION_PROTOCOL"
    ? `it speaks only HTTP/2, which this port does not have: clients of etcd need the address of ${name("etcdListen")}`
    : code

/**
 * Logs callers that don't speak TLS, or have no version or cipher in common with this server.
 * Ignores connections that close during the handshake.
 */
const makeHandshakes = Effect.fnUntraced(function*(node: NodeId) {
  const failures = yield* Queue.dropping<Handshake>(failedMax)
  const isNews = makeLogGate()
  const name = yield* SettingNames
  const log = Effect.forever(Effect.gen(function*() {
    const { address, code } = yield* Queue.take(failures)
    if (!isNews(address, code, yield* Clock.currentTimeMillis)) return
    const problem = callerProblem(code, name)
    yield* Effect.annotateLogs(Effect.logWarning("a TLS handshake failed"), {
      node,
      peer: address,
      problem
    })
  }))
  const failed = (address: string | undefined, error: Error & { readonly code?: string }): void => {
    const { code = "" } = error
    if (code.startsWith("ERR_SSL_")) Queue.offerUnsafe(failures, { address: address ?? "unknown", code })
  }
  return { failed, log }
})

const openTls = Effect.fnUntraced(function*(files: Certificates.Files, id: NodeId) {
  const paths = [files.certificate, files.key, files.ca].filter(PemText.isPath)
  const seen = yield* SecretFile.fingerprint(paths)
  let current = yield* Certificates.load(files, id)
  const report = Certificates.makeReport(id)
  yield* report(current)
  const listeners: Array<(options: SecureContextOptions) => void> = []
  const { failed, log } = yield* makeHandshakes(id)
  const renewal = FileReload.follow<Certificates.Loaded>({
    what: "certificates",
    paths,
    load: Effect.flatMap(Certificates.load(files, id), (loaded) => Certificates.refuseExpired(loaded, files)),
    afterFailure: "the old ones stay in force",
    apply: (loaded) =>
      Effect.sync(() => {
        current = loaded
        for (const renewed of listeners) renewed(loaded.options)
      }),
    always: Effect.suspend(() => report(current))
  }, seen)
  const tls: ServerTls = {
    context: () => current.context,
    options: () => current.options,
    certificates: () => [
      { name: "server", validUntilMs: current.validUntil.getTime() },
      { name: "ca", validUntilMs: current.caValidUntil.getTime() }
    ],
    onRenewed: (listener) => void listeners.push(listener),
    failed
  }
  return { tls, follow: Effect.raceFirst(renewal, log) }
})

const loadTokens = Effect.fnUntraced(function*(
  path: string,
  parse: typeof Tokens.parse
): Effect.fn.Return<ReadonlyArray<Tokens.Entry>, SettingsError> {
  const tokens = (yield* SettingNames)("tokens")
  if (TokenFile.looksLikeToken(path) || /\ssha256:[0-9a-f]{64}/.test(path)) {
    return yield* invalid(`${tokens}: expected the path of the file with the lines that titan token new prints`)
  }
  const parsed = parse(Redacted.value(yield* SecretFile.readSecret(tokens, path)))
  return "problem" in parsed ? yield* invalid(`${tokens} ${path}: ${parsed.problem}`) : parsed
})

/** An editor or a deployment tool may take 3 seconds to replace the tokens file. */
const replacement = { schedule: Schedule.spaced(500), times: 6 }

/**
 * Reads the tokens file. Waits for a file that is missing, unreadable or empty, because it passes
 * through these states while it is replaced.
 */
const readReplaced = (name: string, path: string) =>
  Effect.all({ bytes: SecretFile.readBytes(name, path), exposure: SecretFile.exposureOf(name, path) }).pipe(
    Effect.result,
    Effect.repeat({ ...replacement, while: (read) => Result.isFailure(read) || read.success.bytes.length === 0 }),
    Effect.flatMap(Effect.fromResult)
  )

/**
 * Loads the tokens again. An invalid line or a wrong mode stops a start, but not a reload. Keeping
 * the former file would leave in force what the operator has just taken away. A file that others
 * may change can only take away, so it keeps just those of its lines that are `inForce`.
 */
const reloadTokens = Effect.fnUntraced(function*(
  path: string,
  parse: TokenFile.Parse,
  inForce: ReadonlySet<Tokens.Entry>
): Effect.fn.Return<ReadonlyArray<Tokens.Entry>, SettingsError> {
  const name = (yield* SettingNames)("tokens")
  const { bytes, exposure } = yield* readReplaced(name, path)
  // Decode each line by itself, so that a comment in another encoding locks nobody out.
  const lines = [...TextFile.lines(bytes)]
  const problems = lines.flatMap((line, i) => line === undefined ? [`line ${i + 1}: ${TextFile.notUtf8}`] : [])
  const [undecodable] = problems
  const text = lines.map((line) => line ?? "").join("\n")
  const entries = parse(text, (problem) => problems.push(problem))
  if ("problem" in entries) return yield* invalid(`${name} ${path}: ${undecodable ?? entries.problem}`)
  const report = (what: string, problem: string): Effect.Effect<void> =>
    Effect.annotateLogs(Effect.logError(`${what}: correct it, or this server can't start again`), { path, problem })
  for (const problem of problems) yield* report("an invalid line of the tokens is ignored, and grants nothing", problem)
  if (exposure === undefined) return entries
  if (!exposure.isWritable) return yield* Effect.as(report("others may read the tokens", exposure.problem), entries)
  yield* report("others may change the tokens, so new and changed lines grant nothing", exposure.problem)
  // The parser returns the same object for an unchanged line.
  return entries.filter((entry) => inForce.has(entry))
})

const openTokens = Effect.fnUntraced(function*(path: string) {
  const seen = yield* SecretFile.fingerprint([path])
  const parse = TokenFile.makeParser()
  let inForce = yield* loadTokens(path, parse)
  const tokens = new Tokens.Tokens(inForce)
  const apply = (entries: ReadonlyArray<Tokens.Entry>): Effect.Effect<void> =>
    Effect.sync(() => {
      inForce = entries
      tokens.replace(entries)
    })
  const follow = FileReload.follow({
    what: "tokens",
    paths: [path],
    // The operator may have deleted the file, or made it unreadable, to revoke access.
    load: Effect.tapError(Effect.suspend(() => reloadTokens(path, parse, new Set(inForce))), () => apply([])),
    afterFailure: "all tokens are refused",
    apply
  }, seen)
  return { tokens, follow }
})

/**
 * Checks the addresses of a server without tokens. TLS keeps no client out, so this refuses an
 * address that other machines can reach. Without TLS, `checkPlace` has accepted such an address
 * only with `allowPlaintext`, and this warns.
 */
const checkWithoutTokens = Effect.fnUntraced(function*({ etcd, id, listen }: Cluster, hasTls: boolean) {
  const name = yield* SettingNames
  for (const [setting, place] of [["listen", listen], ["etcdListen", etcd]] as const) {
    if (place === undefined || (yield* isLoopback(place.host))) continue
    if (hasTls) {
      return yield* invalid(
        `${name(setting)} ${placeText(place)}: other machines can reach this address, and without tokens they could ` +
          "read and change everything, because TLS doesn't identify clients. " +
          `Give ${name("tokens")} (titan token new creates that file), or listen on 127.0.0.1`
      )
    }
    const text = `${
      name("tokens")
    } is not set: anyone who reaches this server can read and write data and change the cluster`
    return yield* Effect.annotateLogs(Effect.logWarning(text), { node: id })
  }
})

/** Loads and checks the certificates and tokens, and checks the addresses to listen on. */
export const open = Effect.fnUntraced(function*(cluster: Cluster, given: Given): Effect.fn.Return<Open, SettingsError> {
  const files = yield* tlsFiles(given)
  if (files === undefined) {
    yield* checkPlace(cluster.id, "listen", cluster.listen, given)
    if (cluster.etcd !== undefined) yield* checkPlace(cluster.id, "etcdListen", cluster.etcd, given)
  }
  const secured = files === undefined ? undefined : yield* openTls(files, cluster.id)
  const known = given.tokens === undefined ? undefined : yield* openTokens(given.tokens)
  if (known === undefined) yield* checkWithoutTokens(cluster, files !== undefined)
  return {
    tls: secured?.tls,
    tokens: known?.tokens,
    follow: Effect.raceFirst(secured?.follow ?? Effect.never, known?.follow ?? Effect.never)
  }
})
