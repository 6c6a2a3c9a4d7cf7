/**
 * Tests clients over TLS: which servers they trust with their token, and what they report
 * otherwise.
 */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as Layer from "effect/Layer"
import { createServer, type Server } from "node:http"
import { createServer as createTlsServer } from "node:https"
import * as Certificate from "../../../src/cli/certs/Certificate.ts"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { connect } from "../../../src/promise.ts"
import * as KvHttp from "../../../src/server/api/KeyValueHttp.ts"
import { NotLeader, RaftNode } from "../../../src/services/RaftNode.ts"
import { authority, pairOf } from "../certificates.ts"
import * as FakeNode from "../fakeNode.ts"
import { patientAttempts, withoutPauses } from "../http/withoutPauses.ts"
import { oneRound } from "../oneRound.ts"

const client = Tokens.create("client", "admin")
const entries = () => {
  const parsed = Tokens.parse(client.line)
  assert(!("problem" in parsed))
  return parsed
}

interface Serving {
  readonly pair?: Certificate.Pair | undefined
  readonly node?: FakeNode.FakeNode
  readonly urlOf?: (id: string) => string | undefined
}

/**
 * Starts a key-value server that requires a token, with a fake node behind it. It uses TLS if it
 * has a certificate.
 */
const serve = Effect.fnUntraced(function*({ node = FakeNode.make(), pair, urlOf = () => undefined }: Serving) {
  const server: Server = pair === undefined
    ? createServer()
    : createTlsServer({ cert: pair.certificate, key: pair.key })
  const tokens = new Tokens.Tokens(entries())
  const routes = Layer.merge(KvHttp.layer({ urlOf, tokens }), ClientHttp.layer({ urlOf, tokens }))
  const http = NodeHttpServer.layer(() => server, { host: "127.0.0.1", port: 0, gracefulShutdownTimeout: "10 millis" })
  yield* Layer.build(
    HttpRouter.serve(routes, { routerConfig: KvHttp.routerConfig, disableLogger: true, disableListenLog: true }).pipe(
      Layer.provide([http, Layer.succeed(RaftNode, node.service)])
    )
  )
  const address = server.address()
  const port = typeof address === "object" ? address?.port : 0
  return { port, url: `${pair === undefined ? "http" : "https"}://127.0.0.1:${port}` }
})

const storeOf = (url: string, security: RaftClientHttp.Security) =>
  Effect.map(
    Layer.build(
      KeyValueClient.KeyValueClient.layer.pipe(
        Layer.provide(RaftClientHttp.layer({ endpoints: [url], deadlineMs: 20_000, ...security }))
      )
    ),
    (context) => Context.get(context, KeyValueClient.KeyValueClient)
  )

const trusting = (): RaftClientHttp.Security => ({ tls: { ca: authority().certificate }, token: client.token })

const expired = () => Certificate.issue(authority(), ["n1", "127.0.0.1"], 1, Date.now() - 2 * 86_400_000)
const elsewhere = () => Certificate.issue(authority(), ["n1", "10.0.0.1"], 1, Date.now())

const untrusted: ReadonlyArray<readonly [string, () => Certificate.Pair, RegExp]> = [
  ["is from another CA", () => pairOf("n1", "other"), /it is not from a CA that is trusted here \([A-Z_]+\)/],
  [
    "has expired",
    expired,
    /^not applied: no server can be trusted, .* has expired; renew it .*: its certificate is not trusted: it has expired/
  ],
  ["is for another host", elsewhere, /; use a URL with a host .*its certificate is for another host: .*10\.0\.0\.1/]
]

describe("a client over TLS", () => {
  it.live("connects to servers whose certificate is from the trusted CA and names the host of their URL", () =>
    Effect.gen(function*() {
      const { port, url } = yield* serve({ pair: pairOf("n1") })
      for (const endpoint of [url, `https://localhost:${port}`]) {
        const store = yield* storeOf(endpoint, trusting())
        yield* store.put("k", "v")
      }
      const titan = connect({ endpoints: [url], ...trusting() })
      const found = yield* Effect.promise(() => titan.get("k"))
      assert.strictEqual(new TextDecoder().decode(found?.value), "v")
      yield* Effect.promise(() => titan.close())
    }))

  for (const [what, pair, says] of untrusted) {
    it.live(`sends no token to a server whose certificate ${what}, and reports the reason at once`, () =>
      Effect.gen(function*() {
        const { url } = yield* serve({ pair: pair() })
        const store = yield* storeOf(url, trusting())
        const error = yield* Effect.flip(store.put("k", "v"))
        assert.deepInclude(error, { _tag: "Unauthorized", outcome: "not-applied" })
        assert.match(error.message, says)
        assert.notInclude(JSON.stringify(error) + error.message, client.token)
      }))
  }

  it.live("follows no redirect to a server without TLS", () =>
    Effect.gen(function*() {
      const plain = FakeNode.make("n2")
      const leader = yield* serve({ node: plain })
      const node = FakeNode.make("n1")
      node.onOpenSession = Effect.fail(new NotLeader({ leader: "n2" }))
      node.status = { ...node.status, role: "Follower", leaderId: "n2" }
      const { url } = yield* serve({ node, pair: pairOf("n1"), urlOf: (id) => id === "n2" ? leader.url : undefined })
      const context = yield* Layer.build(
        KeyValueClient.KeyValueClient.layer.pipe(
          Layer.provide(RaftClientHttp.layer({ endpoints: [url], ...oneRound, ...patientAttempts, ...trusting() }))
        )
      )
      const error = yield* Effect.flip(Context.get(context, KeyValueClient.KeyValueClient).put("k", "v"))
      assert.strictEqual(error._tag, "NoLeader")
      assert.include(error.message, "not asked, because its URL is without TLS")
      assert.strictEqual(plain.proposed + plain.sequenced.length, 0)
      // A client with a configured endpoint without TLS connects there.
      yield* (yield* storeOf(leader.url, trusting())).put("k", "v")
    }).pipe(withoutPauses))

  it.live("reports the problem if only one side speaks TLS", () =>
    Effect.gen(function*() {
      const secure = yield* serve({ pair: pairOf("n1") })
      const plain = yield* serve({})
      const messageOf = (url: string) =>
        Effect.gen(function*() {
          const layer = RaftClientHttp.layer({ endpoints: [url], ...oneRound, ...patientAttempts, ...trusting() })
          const context = yield* Layer.build(KeyValueClient.KeyValueClient.layer.pipe(Layer.provide(layer)))
          return (yield* Effect.flip(Context.get(context, KeyValueClient.KeyValueClient).get("k"))).message
        })
      assert.include(
        yield* messageOf(`http://127.0.0.1:${secure.port}`),
        "the server may accept only TLS: try https://"
      )
      assert.include(
        yield* messageOf(`https://127.0.0.1:${plain.port}`),
        "it does not speak TLS: use http:// for it"
      )
    }).pipe(withoutPauses))
})
