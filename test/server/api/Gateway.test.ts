import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { once } from "node:events"
import * as Http from "node:http"
import * as MemberRequests from "../../../src/layers/http/MemberRequests.ts"
import * as Gateway from "../../../src/server/api/Gateway.ts"
import * as KvHttp from "../../../src/server/api/KeyValueHttp.ts"
import { NotLeader } from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { bytes, json, listen, outcomeUnknown, type Reply, send, start } from "../../layers/httpRequests.ts"

const token = { authorization: "Bearer a" }

const followerOf = Effect.fnUntraced(function*(leader: string, forwardAll = false) {
  const node = FakeNode.make("n2")
  const refused = Effect.fail(new NotLeader({ leader: "n1" }))
  Object.assign(node, {
    onPropose: refused,
    onSequenced: refused,
    onRead: refused,
    onOpenSession: refused,
    onChange: refused
  })
  node.status = { ...node.status, role: "Follower", leaderId: "n1" }
  const urlOf = () => leader
  const gateway = Gateway.layer({ node: node.service, urlOf, tls: undefined, forwardAll })
  return { node, url: yield* FakeNode.serve(node, Layer.provideMerge(KvHttp.layer({ urlOf }), gateway)) }
})

const put = (url: string, headers: Record<string, string> = token) => send(`${url}/v1/kv/a`, "PUT", bytes("v"), headers)

const visible = ({ body, headers, status }: Reply) => ({
  status,
  body: String(body),
  headers: { ...headers, date: "" }
})

describe("a follower's HTTP API", () => {
  it.live("answers requests with a token exactly as a leader does", () =>
    Effect.gen(function*() {
      const plain = yield* start()
      const { url } = yield* followerOf((yield* start()).url)
      const requests: ReadonlyArray<readonly [string, string, (string | undefined)?, Record<string, string>?]> = [
        ["PUT", "/kv/a%2F..%2Fb", "one"],
        ["PUT", "/kv/empty", ""],
        ["PUT", "/kv/chunked", "x".repeat(200_000), { "transfer-encoding": "chunked" }],
        ["PUT", "/kv/empty", "two", { "if-match": "\"1\"" }],
        ["GET", "/kv/a%2F..%2Fb"],
        ["GET", "/kv/empty"],
        ["HEAD", "/kv/chunked"],
        ["GET", "/kv/empty", undefined, { "if-none-match": "*" }],
        ["DELETE", "/kv/empty"],
        ["GET", "/kv/empty"],
        ["GET", "/kv"],
        ["POST", "/sessions"],
        ["POST", "/txn", "{"],
        ["DELETE", "/members/n9?dry-run=true"]
      ]
      for (const [method, path, body, headers] of requests) {
        const at = (base: string) =>
          send(`${base}/v1${path}`, method, body === undefined ? undefined : bytes(body), { ...token, ...headers })
        assert.deepStrictEqual(visible(yield* at(url)), visible(yield* at(plain.url)), `${method} ${path}`)
      }
    }))

  it.live("redirects requests without a token, unless it forwards all", () =>
    Effect.gen(function*() {
      const leader = yield* start()
      assert.strictEqual(
        (yield* put((yield* followerOf(leader.url)).url, {})).headers.location,
        `${leader.url}/v1/kv/a`
      )
      assert.deepStrictEqual(json(yield* put((yield* followerOf(leader.url, true)).url, {})), { revision: 1 })
    }))

  it.live("answers by itself what needs no leader", () =>
    Effect.gen(function*() {
      const leader = yield* start()
      const { url } = yield* followerOf(leader.url, true)
      yield* put(url)
      assert.include(json(yield* send(`${url}/v1/status`)), { id: "n2" })
      assert.strictEqual((yield* send(`${url}/v1/kv/a?consistency=stale`)).status, 404)
    }))

  it.live("forwards over one hop, and applies the write itself if it has become the leader", () =>
    Effect.gen(function*() {
      const far = yield* start()
      const near = yield* followerOf(far.url)
      const { node, url } = yield* followerOf(near.url)
      near.node.onPropose = Effect.suspend(() => {
        node.onPropose = undefined
        node.status = { ...node.status, role: "Leader", leaderId: "n2" }
        return Effect.fail(new NotLeader({ leader: "n1" }))
      })
      assert.strictEqual((yield* put(url)).status, 200)
      assert.strictEqual(String((yield* send(`${url}/v1/kv/a?consistency=stale`)).body), "v")
      assert.strictEqual(far.node.proposed, 0)
    }))

  it.live("keeps the number of a write in its session", () =>
    Effect.gen(function*() {
      const leader = yield* start()
      yield* put((yield* followerOf(leader.url)).url, { ...token, "titan-session": "7", "titan-sequence": "3" })
      assert.deepStrictEqual(leader.node.sequenced, [{ session: 7, sequence: 3, firstUnanswered: 1 }])
    }))

  it.live("never repeats a write that the leader may have got", () =>
    Effect.gen(function*() {
      let asked = 0
      const broken = Http.createServer(({ socket }) => {
        asked++
        socket.destroy()
      })
      const reply = yield* put((yield* followerOf(yield* listen(broken))).url)
      assert.deepStrictEqual([reply.status, json(reply), asked], [504, outcomeUnknown, 1])
    }))

  it.live("asks for each new connection, and tries again after one was refused", () =>
    Effect.gen(function*() {
      const leader = yield* start()
      let asked = 0
      const { url } = yield* Effect.provideService(followerOf(leader.url), MemberRequests.OnConnection, (socket) => {
        if (++asked === 1) socket.destroy()
      })
      assert.deepStrictEqual(
        [json(yield* put(url)), json(yield* put(url)), asked],
        [{ revision: 1 }, { revision: 2 }, 2]
      )
    }))

  it.live("shares a connection to the leader only between requests with the same token", () =>
    Effect.gen(function*() {
      const leader = Http.createServer(({ socket }, response) => response.end(String(socket.remotePort)))
      const { url } = yield* followerOf(yield* listen(leader))
      const ports = yield* Effect.forEach(
        ["a", "b", "a", "b"],
        (name) => Effect.map(put(url, { authorization: `Bearer ${name}` }), json)
      )
      assert.deepStrictEqual(
        ports.map((port) => ports.indexOf(port)),
        [0, 1, 0, 1]
      )
    }))

  it.live("takes no more of an answer than the caller reads, and ends it when the caller leaves", () =>
    Effect.gen(function*() {
      const leader = Http.createServer()
      const { url } = yield* followerOf(yield* listen(leader))
      const request = Http.get(`${url}/v1/kv`, { headers: token, agent: false }, () => {}).on("error", () => {})
      const [, answer] = (yield* Effect.promise(() => once(leader, "request"))) as [unknown, Http.ServerResponse]
      const megabyte = new Uint8Array(1 << 20)
      let taken = 0
      for (let round = 0; round < 200; round++) {
        if (answer.writableLength === 0) answer.write(megabyte, () => taken++)
        // Each request gives the follower several turns to read.
        yield* send(`${url}/livez`)
      }
      assert.isBelow(taken, 64, "only the buffers of the kernel take data")
      request.destroy()
      yield* Effect.promise(() => once(answer, "close"))
    }))
})
