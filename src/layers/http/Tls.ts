/**
 * Identifies the other end of a TLS connection: how servers and clients check certificates.
 *
 * A server's certificate comes from the cluster's CA and names the server: its exact id is a DNS
 * name among the alternative names. Common names and wildcards do not count. The server presents
 * its certificate to every caller, and when it calls another server. Clients present none, because
 * they have tokens (`Tokens.ts`). They require that the server's certificate matches the host of
 * its URL, as every HTTPS client does.
 *
 * TLS sessions are never resumed. A resumed session presents no certificate, so the caller would
 * keep the identity from its first handshake, even if the CA has changed since. Renegotiation (TLS
 * 1.2) is off, because Node verifies only the first certificate of a connection, but reports the
 * latest.
 */
import * as Redacted from "effect/Redacted"
import { constants, X509Certificate } from "node:crypto"
import type { Socket } from "node:net"
import * as Tls from "node:tls"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Obstacle } from "../../services/errors/Obstacle.ts"
import { chainOf } from "./ConnectionErrors.ts"

/** PEM texts: a certificate with its chain to a CA, its key, and the trusted CAs. */
export interface Credentials {
  readonly certificate: string
  readonly key: Redacted.Redacted
  readonly ca: string
}

/**
 * Returns the TLS options with which a server listens and calls other servers.
 * `createSecureContext` throws for them if a PEM text is invalid, or if the key does not belong to
 * the certificate.
 */
export const contextOptions = ({ ca, certificate, key }: Credentials): Tls.SecureContextOptions => ({
  ca,
  cert: certificate,
  key: Redacted.value(key),
  minVersion: "TLSv1.2",
  secureOptions: constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION
})

/**
 * Options for calling other servers. `context` is called for each connection, because certificates
 * are renewed while the server runs.
 */
export interface PeerTls {
  readonly context: () => Tls.SecureContext
}

/** Returns whether the certificate names server `id`. */
export const names = (certificate: X509Certificate, id: NodeId): boolean =>
  certificate.checkHost(id, { subject: "never", wildcards: false }) === id

/** Returns the names in a certificate, for messages. */
export const named = ({ subject, subjectAltName }: X509Certificate): string =>
  (subjectAltName ?? `nobody but ${subject.replaceAll("\n", " ")}`).slice(0, 200)

/**
 * Options for a connection to server `id`. The certificate there must name `id`, whatever the host
 * is.
 */
export const callingOptions = (
  { context }: PeerTls,
  id: NodeId
): Pick<Tls.ConnectionOptions, "secureContext" | "checkServerIdentity"> => ({
  secureContext: context(),
  checkServerIdentity: (_, { raw }) => {
    const certificate = new X509Certificate(raw)
    return names(certificate, id)
      ? undefined
      : new Error(`the server there is not ${id}: its certificate names ${named(certificate)}`)
  }
})

/**
 * Returns the TLS options for a server that calls the HTTP API of member `id`. They accept a
 * certificate that names either `id` or the host of the member's URL, because a member's
 * certificate may lack that host.
 */
export const memberOptions = (id: NodeId | undefined): object =>
  id === undefined ? {} : {
    checkServerIdentity: (host, certificate) =>
      names(new X509Certificate(certificate.raw), id) ? undefined : Tls.checkServerIdentity(host, certificate)
  } satisfies Tls.ConnectionOptions

/**
 * Returns the caller's certificate if it is trusted, and the problem otherwise. It checks that
 * there is a certificate, because Node would report a resumed session as authorized without one.
 */
export const readPeerCertificate = (socket: Socket): X509Certificate | { readonly problem: string } => {
  if (!(socket instanceof Tls.TLSSocket)) return { problem: "it does not come over TLS" }
  const certificate = socket.getPeerX509Certificate()
  if (certificate === undefined) return { problem: "it has no certificate" }
  // Widen the type. Node's types declare an `Error`, but the value is `null` for a trusted
  // certificate.
  const { authorizationError }: { readonly authorizationError: Error | string | null } = socket
  if (socket.authorized && authorizationError === null) return certificate
  const why = String(authorizationError)
  return {
    problem: `its certificate, which names ${named(certificate)}, is not trusted: ${distrusts.get(why)?.text ?? why}`
  }
}

type Distrust = Pick<Problem, "obstacle" | "text">

const foreign: Distrust = { obstacle: "OtherCa", text: "it is not from a CA that is trusted here" }

const distrusts: ReadonlyMap<string, Distrust> = new Map<string, Distrust>([
  ...[
    "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
    "UNABLE_TO_GET_ISSUER_CERT",
    "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
    "SELF_SIGNED_CERT_IN_CHAIN",
    "DEPTH_ZERO_SELF_SIGNED_CERT",
    "CERT_SIGNATURE_FAILURE",
    "CERT_UNTRUSTED",
    "INVALID_CA"
  ].map((code) => [code, foreign] as const),
  ["CERT_HAS_EXPIRED", { obstacle: "Expired", text: "it has expired" }],
  ["CERT_NOT_YET_VALID", { obstacle: "NotYetValid", text: "it is not valid yet" }]
])

/**
 * Returns whether the error means that the other end does not speak TLS. Some versions of OpenSSL
 * have a code for that, and others only a message.
 */
const isNoTls = (code: string, error: object): boolean =>
  /^(?:EPROTO|ERR_SSL_\w+)$/.test(code) &&
  /wrong version number|packet length too long|http request/i.test(String(error).replaceAll("_", " "))

/** A TLS problem with a server that was called. */
export interface Problem {
  readonly obstacle: Obstacle
  readonly text: string
  /** The server is not trusted, so calling it again is useless. */
  readonly isDistrust: boolean
}

const problemWith = (error: object): Problem | undefined => {
  const code = "code" in error && typeof error.code === "string" ? error.code : ""
  const why = distrusts.get(code)
  if (why !== undefined) {
    const text = `its certificate is not trusted: ${why.text}`
    return { obstacle: why.obstacle, text: why === foreign ? `${text} (${code})` : text, isDistrust: true }
  }
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") {
    const reason = "reason" in error ? String(error.reason) : code
    return { obstacle: "OtherHost", text: `its certificate is for another host: ${reason}`, isDistrust: true }
  }
  return isNoTls(code, error)
    ? { obstacle: "WithoutTls", text: "it does not speak TLS: use http:// for it", isDistrust: false }
    : undefined
}

/** Returns the TLS problem anywhere inside `error`, or `undefined` if something else is wrong. */
export const tlsProblem = (error: unknown): Problem | undefined =>
  chainOf(error).map(problemWith).find((problem) => problem !== undefined)
