/** Creates certificates for tests, once in each process that needs them. */
import * as Redacted from "effect/Redacted"
import { createServer } from "node:https"
import { createSecureContext } from "node:tls"
import * as Certificate from "../../src/cli/certs/Certificate.ts"
import * as Tls from "../../src/layers/http/Tls.ts"

const made = new Map<string, Certificate.Pair>()

const once = (key: string, make: () => Certificate.Pair): Certificate.Pair => {
  const pair = made.get(key) ?? make()
  made.set(key, pair)
  return pair
}

/** Returns the CA with this name. The cluster's CA is `cluster`. */
export const authority = (name = "cluster"): Certificate.Pair =>
  once(`CA ${name}`, () => Certificate.authority(name, Date.now()))

/** Returns the certificate of a server, which is valid for its name and for this machine. */
export const pairOf = (id: string, ca = "cluster"): Certificate.Pair =>
  once(`${ca} ${id}`, () => Certificate.issue(authority(ca), [id, "localhost", "127.0.0.1"], 60, Date.now()))

/**
 * Returns the TLS options of server `id`, for listening and calling. It trusts the CAs in
 * `trusted`.
 */
export const tlsOf = (
  id: string,
  { ca = "cluster", trusted = ["cluster"] }: { readonly ca?: string; readonly trusted?: ReadonlyArray<string> } = {}
) => {
  const { certificate, key } = pairOf(id, ca)
  const options = Tls.contextOptions({
    certificate,
    key: Redacted.make(key),
    ca: trusted.map((name) => authority(name).certificate).join("")
  })
  const context = createSecureContext(options)
  return { options, context: () => context }
}

export type TestTls = ReturnType<typeof tlsOf>

/** Creates a server with the options that `server/ports/Listener.ts` uses. */
export const httpsServer = ({ options }: TestTls) =>
  createServer({ ...options, requestCert: true, rejectUnauthorized: false })
