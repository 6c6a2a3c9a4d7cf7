/**
 * Access control: certificates (`Tls.ts`, `connections/InboundPeers.ts`), tokens (`Tokens.ts`,
 * `api/AccessControl.ts`), and the checks of their files by the command line.
 */
import type { Canary } from "./canaries.ts"

const transport = ["test/layers/peer/PeerTransportTls.test.ts"]
const tokens = ["test/layers/http/Tokens.test.ts"]
const security = ["test/server/security/Security.test.ts"]

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "K1a",
    rule: "access",
    bug: "a server may claim an id that is not in its certificate",
    file: "src/layers/peer/connections/InboundPeers.ts",
    find: "(certificate === undefined || !Tls.names(certificate, from))",
    replace: "certificate === undefined",
    caughtBy: "tests",
    tests: transport,
    property: /a caller whose certificate has another name is refused/
  },
  {
    id: "K1b",
    rule: "access",
    bug: "a certificate is accepted without the CA's signature",
    file: "src/layers/http/Tls.ts",
    find: "if (socket.authorized && authorizationError === null) return certificate",
    replace: "return certificate",
    caughtBy: "tests",
    tests: transport,
    property: /a caller whose certificate is from another CA is refused/
  },
  {
    id: "K1c",
    rule: "access",
    bug: "any server that answers at an address is accepted as the expected one",
    file: "src/layers/http/Tls.ts",
    find: "return names(certificate, id)\n",
    replace: "return certificate !== undefined\n",
    caughtBy: "tests",
    tests: transport,
    property: /another server of the cluster at the called address/
  },
  {
    id: "K1d",
    rule: "access",
    bug: "TLS sessions are resumed, which accepts callers without a certificate",
    file: "src/layers/http/Tls.ts",
    find: "constants.SSL_OP_NO_TICKET | ",
    replace: "",
    caughtBy: "tests",
    tests: transport,
    property: /no session is resumed/
  },
  {
    id: "K1e",
    rule: "access",
    bug: "/raft opens a connection without a certificate and checks only the messages on it",
    file: "src/layers/peer/RaftHttp.ts",
    find: "if (certificate instanceof X509Certificate) return",
    replace: "if (!(\"problem\" in certificate) || certificate.problem === \"it has no certificate\") return",
    caughtBy: "tests",
    tests: transport,
    property: /are refused for .* without a certificate/
  },
  {
    id: "K1f",
    rule: "access",
    bug: "a server with TLS calls other servers without it",
    file: "src/layers/peer/connections/PeerConnection.ts",
    find: "return tls === undefined || found.url.startsWith(\"wss:\")",
    replace: "return tls === undefined || found.url.length > 0",
    caughtBy: "tests",
    tests: transport,
    property: /a server without TLS is not called/
  },
  {
    id: "K1g",
    rule: "access",
    bug: "server names in certificates are compared without regard to case",
    file: "src/layers/http/Tls.ts",
    find: "{ subject: \"never\", wildcards: false }) === id",
    replace: "{ subject: \"never\", wildcards: false }) !== undefined",
    caughtBy: "tests",
    tests: ["test/cli/certs/Certs.test.ts"],
    property: /names a server letter for letter/
  },
  {
    id: "K1h",
    rule: "access",
    bug: "after a TLS renegotiation, the new certificate is not checked",
    file: "src/layers/http/Tls.ts",
    find: " | constants.SSL_OP_NO_RENEGOTIATION",
    replace: "",
    caughtBy: "tests",
    tests: transport,
    property: /cannot replace it by renegotiation/
  },
  {
    id: "K2a",
    rule: "access",
    bug: "only the first token of the file is accepted",
    file: "src/layers/http/Tokens.ts",
    find: "for (const one of this.#known) if",
    replace: "for (const one of this.#known.slice(0, 1)) if",
    caughtBy: "tests",
    tests: tokens,
    property: /is looked for among all/
  },
  {
    id: "K2b",
    rule: "access",
    bug: "a token that was removed from the file stays valid where it was already used",
    file: "src/layers/http/Tokens.ts",
    find: "if (!kept.has(one.grant)) one.revoke()",
    replace: "if (!kept.has(one.grant)) continue",
    caughtBy: "tests",
    tests: tokens,
    property: /is revoked when|ends when its token is revoked/
  },
  {
    id: "K2c",
    rule: "access",
    bug: "a connection whose token was revoked stays open",
    file: "src/layers/client-protocol/ClientHttp.ts",
    find: "  until: ({ revoked }) => revoked\n",
    replace: "",
    caughtBy: "tests",
    tests: tokens,
    property: /ends when its token is revoked/
  },
  {
    id: "K2d",
    rule: "access",
    bug: "any token may do everything on an RPC connection",
    file: "src/layers/client-protocol/ClientHttp.ts",
    find: "connect(GuardedNode.make(node, holderOf(caller)))",
    replace: "connect(node)",
    caughtBy: "tests",
    tests: tokens,
    property: /has the permissions of its role/
  },
  {
    id: "K2e",
    rule: "access",
    bug: "routes without a known role require only the role write",
    file: "src/server/api/AccessControl.ts",
    find: "[[], /^/, \"admin\", \"all\"]",
    replace: "[[], /^/, \"write\", \"all\"]",
    caughtBy: "tests",
    tests: tokens,
    property: /if its token has the role that it needs/
  },
  {
    id: "K2f",
    rule: "access",
    bug: "requests that arrive while others are refused for a bad token are refused without an attempt",
    file: "src/services/client/RequestBatcher.ts",
    find: "if (!item.isSent && item.isForbidden) this.#expired(item)",
    replace: "if (!item.isSent) this.#expired(item)",
    caughtBy: "tests",
    tests: tokens,
    property: /ends when its token is revoked/
  },
  {
    id: "K3a",
    rule: "access",
    bug: "a server without TLS listens on any address",
    file: "src/server/security/Security.ts",
    find: "yield* checkPlace(cluster.id, \"listen\", cluster.listen, given)",
    replace: "",
    caughtBy: "tests",
    tests: security,
    property: /must be a loopback address without TLS/
  },
  {
    id: "K3b",
    rule: "access",
    bug: "files with keys and tokens are accepted even if other users may read them",
    file: "src/server/security/SecretFile.ts",
    find: "const forbiddenBits = 0o027",
    replace: "const forbiddenBits = 0",
    caughtBy: "tests",
    tests: security,
    property: /are refused if they are invalid/
  },
  {
    id: "K3c",
    rule: "access",
    bug: "a new certificate is used before its key is there",
    file: "src/server/security/Certificates.ts",
    find: "if (!hasKey(own, key)) {",
    replace: "if (hasKey(own, key) === undefined) {",
    caughtBy: "tests",
    tests: security,
    property: /are reported once if they are invalid|are refused if they are invalid/
  },
  {
    id: "K3d",
    rule: "access",
    bug: "an expired certificate replaces a valid one",
    file: "src/server/security/Certificates.ts",
    find: "loaded.validUntil.getTime() > (yield* Clock.currentTimeMillis)",
    replace: "loaded.validUntil.getTime() > 0",
    caughtBy: "tests",
    tests: security,
    property: /do not put an expired certificate in force/
  },
  {
    id: "K3e",
    rule: "access",
    bug: "other users of the machine may read a server's data",
    file: "src/layers/storage/wal/File.ts",
    find: "const modeOfFiles = 0o600",
    replace: "const modeOfFiles = 0o640",
    caughtBy: "tests",
    tests: ["test/layers/storage/StorageFileModes.test.ts"],
    property: /is accessible only to its own user/
  },
  {
    id: "K3f",
    rule: "access",
    bug: "a server with TLS and no tokens listens on any address",
    file: "src/server/security/Security.ts",
    find: "if (hasTls) {",
    replace: "if (false) {",
    caughtBy: "tests",
    tests: security,
    property: /but not with TLS alone/
  },
  {
    id: "K3g",
    rule: "access",
    bug: "a visitor of a shared port without TLS gets a connection for servers",
    file: "src/server/ports/SharedPort.ts",
    find: "? Effect.succeed(closed) : route",
    replace: "? route : route",
    caughtBy: "tests",
    tests: ["test/server/ports/SharedPort.test.ts"],
    property: /closes \/raft/
  },
  {
    id: "K3h",
    rule: "access",
    bug: "a reload keeps the former rights of a token whose line has lost its last right",
    file: "src/server/security/Security.ts",
    find: "parse(text, (problem) => problems.push(problem))",
    replace: "parse(text)",
    caughtBy: "tests",
    tests: security,
    property: /revoke a token at a reload/
  },
  {
    id: "K4a",
    rule: "access",
    bug: "a web page can write with a simple request, which browsers send without asking",
    file: "src/server/api/AccessControl.ts",
    find:
      "  if (request.headers[\"origin\"] !== undefined) return Effect.as(RequestBody.drain(request), webPage(request))\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/server/api/AccessControl.test.ts"],
    property: /a request with an Origin is refused/
  },
  {
    id: "K4b",
    rule: "access",
    bug: "a web page can reach the server through its own host name (DNS rebinding)",
    file: "src/server/api/AccessControl.ts",
    find: "return isLocal(host) || isKnown(host) ?",
    replace: "return host.length > 0 || isKnown(host) ?",
    caughtBy: "tests",
    tests: ["test/server/api/AccessControl.test.ts"],
    property: /is refused if its own name resolves to the server/
  },
  {
    id: "K4c",
    rule: "access",
    bug: "a token that may only read can write in a transaction",
    file: "src/server/api/routes/Transactions.ts",
    find: "  if (refused !== undefined) return yield* refused\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/server/api/routes/Store.test.ts"],
    property: /with the role read may read and watch/
  },
  {
    id: "K4d",
    rule: "access",
    bug: "a watch goes on after its token was revoked",
    file: "src/server/api/routes/Watches.ts",
    find: "    untilRevoked(tokens, request),\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/server/api/routes/Watches.test.ts"],
    property: /ends when its token is revoked/
  },
  {
    id: "K4e",
    rule: "access",
    bug: "the HTTP API gives a limited token the node without its guard",
    file: "src/server/api/AccessControl.ts",
    find: " && grant.rights === undefined ? node",
    replace: " ? node",
    caughtBy: "tests",
    tests: ["test/server/api/AccessControlRights.test.ts"],
    property: /gets 403 with the missing part/
  },
  {
    id: "K4f",
    rule: "access",
    bug: "a limited token may use a program's own routes at the paths of the store",
    file: "src/server/api/AccessControl.ts",
    find: " && !hasStore",
    replace: " && hasStore === undefined",
    caughtBy: "tests",
    tests: ["test/server/api/AccessControlRights.test.ts"],
    property: /can't use a program's own route/
  }
]
