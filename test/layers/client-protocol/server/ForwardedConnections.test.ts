import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import * as Http from "node:http"
import type { Duplex } from "node:stream"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import * as ClientFrames from "../../../../src/layers/client-protocol/ClientFrames.ts"
import * as RaftClientHttp from "../../../../src/layers/client-protocol/RaftClientHttp.ts"
import * as Tokens from "../../../../src/layers/http/Tokens.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"
import * as FakeNode from "../../fakeNode.ts"
import { listen, send, start } from "../../httpRequests.ts"

/** Starts n2, which reaches n1 at `url`. Nothing listens at the addresses of the configuration. */
const gatewayTo = Effect.fnUntraced(function*(url: string, tokens?: Tokens.Tokens) {
  const port = yield* freePorts(2)
  const hidden = { n1: `http://127.0.0.1:${port}`, n2: `http://127.0.0.1:${port + 1}` }
  const node = FakeNode.make("n2")
  node.status = { ...node.status, configuration: Configuration.ofVoters(["n1", "n2"], new Map(Object.entries(hidden))) }
  return { hidden, ...yield* start({ node, tokens, urlOf: (id) => id === "n1" ? url : hidden.n2 }) }
})

const upgradeTo = (member: string) => ({
  connection: "Upgrade",
  upgrade: ClientFrames.protocol,
  "titan-member": member
})

const answeringAt = (options: RaftClientHttp.Options) =>
  Effect.flatMap(RaftClient, ({ status }) => status).pipe(
    Effect.map((all) => all.map((one) => one._tag === "Up" ? one.status.id : one.obstacle)),
    Effect.provide(RaftClientHttp.layer({ ...options, attemptMs: 30_000, deadlineMs: 30_000 }))
  )

/** Returns both ends of a forwarded connection. */
const joined = Effect.gen(function*() {
  const server = Http.createServer()
  const { hidden, url } = yield* gatewayTo(yield* listen(server))
  const request = Http.get(`${url}/rpc/member`, { headers: upgradeTo(hidden.n1), agent: false })
  const [asked, member] = (yield* Effect.promise(() => once(server, "upgrade"))) as [Http.IncomingMessage, Duplex]
  member.write(`HTTP/1.1 101 OK\r\nconnection: Upgrade\r\nupgrade: ${ClientFrames.protocol}\r\n\r\n`)
  const [, client] = (yield* Effect.promise(() => once(request, "upgrade"))) as [unknown, Duplex]
  for (const end of [member, client]) {
    yield* Effect.addFinalizer(() => Effect.sync(() => end.on("error", () => {}).destroy()))
  }
  return { asked, client, member, url }
})

describe("a forwarded connection", () => {
  it.live("leads to the member that the client can't reach, which may be the gateway itself", () =>
    Effect.gen(function*() {
      const { hidden, url } = yield* gatewayTo((yield* start()).url)
      assert.deepStrictEqual(yield* answeringAt({ endpoints: [url, hidden.n1, hidden.n2] }), ["n2", "n1", "n2"])
    }))

  it.live("needs a token that both servers accept", () =>
    Effect.gen(function*() {
      const both = Tokens.create("both", "read")
      const one = Tokens.create("one", "read")
      const known = (...lines: Array<string>) => {
        const entries = Tokens.parse(lines.join("\n"))
        return "problem" in entries ? assert.fail(entries.problem) : new Tokens.Tokens(entries)
      }
      const member = yield* start({ tokens: known(both.line) })
      const { hidden, url } = yield* gatewayTo(member.url, known(both.line, one.line))
      assert.deepStrictEqual(yield* answeringAt({ endpoints: [url, hidden.n1], token: both.token }), ["n2", "n1"])
      const headers = { ...upgradeTo(hidden.n1), authorization: `Bearer ${one.token}` }
      assert.strictEqual((yield* send(`${url}/rpc/member`, "GET", undefined, headers)).status, 401)
      const guarded = yield* gatewayTo((yield* start()).url, known(both.line))
      const anonymous = yield* send(`${guarded.url}/rpc/member`, "GET", undefined, upgradeTo(guarded.hidden.n1))
      assert.strictEqual(anonymous.status, 401)
    }))

  it.live("is refused for other addresses, for web pages, and for a member that is down", () =>
    Effect.gen(function*() {
      const stranger = yield* start()
      const { hidden, url } = yield* gatewayTo(`http://127.0.0.1:${yield* freePorts(1)}`)
      const statuses = yield* Effect.forEach(
        [upgradeTo(stranger.url), upgradeTo(""), { ...upgradeTo(hidden.n1), origin: url }, upgradeTo(hidden.n1)],
        (headers) => Effect.map(send(`${url}/rpc/member`, "GET", undefined, headers), ({ status }) => status)
      )
      assert.deepStrictEqual(statuses, [502, 502, 403, 502])
    }))

  for (const [closing, other] of [["client", "member"], ["member", "client"]] as const) {
    it.live(`takes one hop, and ends after the last bytes of the ${closing}`, () =>
      Effect.gen(function*() {
        const ends = yield* joined
        assert.deepStrictEqual([ends.asked.url, ends.asked.headers["titan-member"]], ["/rpc", undefined])
        ends[closing].end("last")
        assert.strictEqual((yield* Effect.promise(() => ends[other].toArray())).join(""), "last")
      }))
  }

  it.live("takes no more from the member than the client reads", () =>
    Effect.gen(function*() {
      const { member, url } = yield* joined
      const megabyte = new Uint8Array(1 << 20)
      let taken = 0
      for (let round = 0; round < 200; round++) {
        if (member.writableLength === 0) member.write(megabyte, () => taken++)
        // Each request gives the gateway several turns to read.
        yield* send(`${url}/livez`)
      }
      assert.isAbove(taken, 0)
      assert.isBelow(taken, 64, "only the buffers of the kernel take data")
    }))
})
