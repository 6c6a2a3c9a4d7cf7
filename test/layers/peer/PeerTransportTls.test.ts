/**
 * Servers that call each other over TLS. Each must show a certificate of the cluster's CA that
 * names it. Without one its messages are ignored, and it gets none.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Https from "node:https"
import * as Tls from "node:tls"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import * as PeerFrames from "../../../src/layers/peer/connections/PeerFrames.ts"
import type { Inbound } from "../../../src/services/Transport.ts"
import {
  heartbeat,
  listen,
  reconfigureContract,
  sendUntilReceived,
  transportContract
} from "../../contracts/transport.ts"
import * as Certificates from "../certificates.ts"
import { layers, type Line, over, takeLine, withLog } from "../peerNode.ts"

const { tlsOf } = Certificates

const websocket = {
  connection: "Upgrade",
  upgrade: "websocket",
  "sec-websocket-version": "13",
  "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ=="
}

const ca = () => Certificates.authority().certificate

/**
 * Sends an upgrade request to the server at `url`. Returns the status and text of the response; the
 * status is 101 if the server upgrades.
 */
const asked = (url: string, headers: Record<string, string>, options: Https.RequestOptions = {}) =>
  Effect.callback<{ readonly status: number; readonly text: string }, Error>((resume) => {
    const request = Https.get(`${url}/raft`, { ca: ca(), headers, agent: false, ...options }, (response) => {
      let text = ""
      response.setEncoding("utf8").on("data", (chunk: string) => void (text += chunk))
      response.on("end", () => resume(Effect.succeed({ status: response.statusCode ?? 0, text })))
    })
    request.on("upgrade", (_, socket) => {
      socket.destroy()
      resume(Effect.succeed({ status: 101, text: "" }))
    })
    request.on("error", (error) => resume(Effect.fail(error)))
  })

const credentials = (id: string, authority: string) => {
  const { certificate: cert, key } = Certificates.pairOf(id, authority)
  return { cert, key }
}

/**
 * Returns the next log line of `node` with that text. Fails if the message arrives, which should
 * have been refused.
 */
const refusal = (lines: Queue.Dequeue<Line>, events: Queue.Dequeue<Inbound>, node: NodeId, text: string) =>
  Effect.raceFirst(
    takeLine(lines, node, text),
    Effect.flatMap(Queue.take(events), ({ _tag }) => Effect.die(new Error(`${_tag}: the message has arrived`)))
  )

for (const [kind, layer] of layers) {
  const { cluster, startNode, strangers } = over(layer)

  describe(`${kind} over TLS`, () => {
    describe("the contract", () => {
      transportContract(cluster({ tlsOf }))
    })

    describe("the contract, for servers that know each other only from the configuration", () => {
      reconfigureContract(strangers({ tlsOf }))
    })

    /**
     * Lets n1 call n2, each with its own certificate unless the test gives another one for `caller`
     * or `called`.
     */
    const pair = Effect.fnUntraced(function*(
      { called = tlsOf("n2"), caller = tlsOf("n1") }: {
        readonly called?: Certificates.TestTls | "none"
        readonly caller?: Certificates.TestTls
      }
    ) {
      const n2 = yield* startNode({
        id: "n2",
        urls: new Map<NodeId, string>([["n1", "https://127.0.0.1:1"]]),
        tls: called === "none" ? undefined : called
      })
      const events = yield* listen(n2)
      const n1 = yield* startNode({ id: "n1", urls: new Map<NodeId, string>([["n2", n2.url]]), tls: caller })
      yield* n1.send("n2", heartbeat(1))
      return { events, n1, n2 }
    })

    it.live("a caller whose certificate has another name is refused, and both logs say why", () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const { events } = yield* pair({ caller: tlsOf("n3") })
          const says = `"n1" calls n2 with a certificate that names DNS:n3`
          assert.include(
            String((yield* refusal(lines, events, "n2", "refused a server that called")).annotations["problem"]),
            says
          )
          assert.include(
            String((yield* refusal(lines, events, "n1", "a peer refused this server")).annotations["reason"]),
            says
          )
          assert.deepStrictEqual(yield* Queue.clear(events), [])
        })
      ))

    it.live("a caller whose certificate is from another CA is refused, and both logs say so", () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const { events } = yield* pair({ caller: tlsOf("n1", { ca: "other" }) })
          const called = yield* refusal(lines, events, "n2", "refused a caller that is not a server of the cluster")
          assert.include(String(called.annotations["problem"]), "names DNS:n1")
          assert.include(
            String(called.annotations["problem"]),
            "is not trusted: it is not from a CA that is trusted here"
          )
          const calling = yield* refusal(lines, events, "n1", "cannot reach a peer")
          assert.include(String(calling.annotations["reason"]), "does not accept this server as one of the cluster")
          assert.deepStrictEqual(yield* Queue.clear(events), [])
        })
      ))

    it.live("a server whose certificate is from another CA gets no messages", () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const { events } = yield* pair({ called: tlsOf("n2", { ca: "other" }) })
          const line = yield* refusal(lines, events, "n1", "cannot reach a peer")
          assert.include(
            String(line.annotations["reason"]),
            "its certificate is not trusted: it is not from a CA that is"
          )
          assert.deepStrictEqual(yield* Queue.clear(events), [])
        })
      ))

    it.live("another server of the cluster at the called address gets no messages, even if its host matches", () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const { events } = yield* pair({ called: tlsOf("n3") })
          const line = yield* refusal(lines, events, "n1", "cannot reach a peer")
          assert.include(String(line.annotations["reason"]), "the server there is not n2: its certificate names DNS:n3")
          assert.deepStrictEqual(yield* Queue.clear(events), [])
        })
      ))

    it.live("a server without TLS is not called, and the log says that it needs TLS", () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const { events } = yield* pair({ called: "none" })
          const line = yield* refusal(lines, events, "n1", "cannot reach a peer")
          assert.include(String(line.annotations["reason"]), "is not called without TLS")
        })
      ))

    it.live("the log distinguishes a server that does not speak TLS from an unreachable one", () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const plain = yield* startNode({ id: "n2", urls: new Map<NodeId, string>() })
          const urls = new Map<NodeId, string>([["n2", plain.url.replace("http:", "https:")]])
          const n1 = yield* startNode({ id: "n1", urls, tls: tlsOf("n1") })
          yield* n1.send("n2", heartbeat(1))
          const line = yield* takeLine(lines, "n1", "cannot reach a peer")
          assert.include(String(line.annotations["reason"]), "does not speak TLS")
        })
      ))

    it.live("servers keep working when a certificate is replaced by one of a new CA that both trust", () =>
      Effect.gen(function*() {
        const trusted = ["cluster", "next"]
        const { events, n1 } = yield* pair({
          called: tlsOf("n2", { trusted }),
          caller: tlsOf("n1", { ca: "next", trusted })
        })
        yield* sendUntilReceived(n1, "n2", heartbeat(2), events)
      }))
  })
}

describe("connections to /raft over TLS", () => {
  const upgrades = [
    ["a WebSocket", websocket],
    ["frames", {
      connection: "Upgrade",
      upgrade: PeerFrames.protocol
    }]
  ] as const

  for (const [what, headers] of upgrades) {
    it.live(`are refused for ${what} without a certificate of the cluster's CA, with the reason`, () =>
      Effect.gen(function*() {
        const { url } = yield* over(layers[0]?.[1] ?? assert.fail()).startNode({
          id: "n2",
          urls: new Map<NodeId, string>(),
          tls: tlsOf("n2")
        })
        const without = yield* asked(url, headers)
        assert.deepStrictEqual(
          [without.status, without.text],
          [403, "only servers of the cluster may connect: it has no certificate\n"]
        )
        const foreign = yield* asked(url, headers, credentials("n1", "other"))
        assert.strictEqual(foreign.status, 403)
        assert.include(foreign.text, "not from a CA that is trusted here")
        assert.strictEqual((yield* asked(url, headers, credentials("n1", "cluster"))).status, 101)
      }))
  }

  it.live("always require a certificate: no session is resumed, because that would skip the certificate", () =>
    Effect.gen(function*() {
      const { url } = yield* over(layers[0]?.[1] ?? assert.fail()).startNode({
        id: "n2",
        urls: new Map<NodeId, string>(),
        tls: tlsOf("n2")
      })
      for (const maxVersion of ["TLSv1.3", "TLSv1.2"] as const) {
        let session: Buffer | undefined
        const connected = () =>
          Effect.callback<boolean, Error>((resume) => {
            const socket = Tls.connect({
              host: "127.0.0.1",
              port: Number(new URL(url).port),
              ca: ca(),
              maxVersion,
              ...credentials("n1", "cluster"),
              ...(session === undefined ? {} : { session })
            })
            socket.on("session", (given) => void (session = given))
            socket.on("error", (error) => resume(Effect.fail(error)))
            let isReused = false
            socket.on("secureConnect", () => {
              isReused = socket.isSessionReused()
              socket.write("GET /raft HTTP/1.1\r\nHost: x\r\n\r\n")
            })
            // Session tickets arrive before the first answer.
            socket.on("data", () => socket.destroy()).on("close", () => resume(Effect.succeed(isReused)))
          })
        yield* connected()
        assert.isFalse(yield* connected(), maxVersion)
      }
    }))
})

describe("an accepted connection to /raft", () => {
  it.live("keeps the certificate that was checked: the caller cannot replace it by renegotiation", () =>
    Effect.gen(function*() {
      const { url } = yield* over(layers[0]?.[1] ?? assert.fail()).startNode({
        id: "n2",
        urls: new Map<NodeId, string>(),
        tls: tlsOf("n2")
      })
      const end = yield* Effect.callback<string>((resume) => {
        const socket = Tls.connect({
          host: "127.0.0.1",
          port: Number(new URL(url).port),
          ca: ca(),
          maxVersion: "TLSv1.2",
          ...credentials("n1", "cluster")
        })
        const ended = (what: string): void => {
          socket.destroy()
          resume(Effect.succeed(what))
        }
        socket.on("error", ({ message }) => ended(message)).on("close", () => ended("closed"))
        socket.on("secureConnect", () => {
          socket.renegotiate({}, (error) => ended(error === null ? "negotiated anew" : error.message))
        })
      })
      assert.match(end, /no renegotiation/)
    }))
})
