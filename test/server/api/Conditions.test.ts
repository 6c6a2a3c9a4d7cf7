/** Conditions of requests on a key's revision, and bodies without a length. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Net from "node:net"
import { NotLeader } from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { bytes, json, type Reply, send, start } from "../../layers/httpRequests.ts"

const tagOf = (reply: Reply) => (json(reply) as { readonly _tag?: string })._tag
const messageOf = (reply: Reply) => (json(reply) as { readonly message: string }).message

/** Sends the text unchanged, and returns all bytes that come back. */
const raw = (url: string, text: string) =>
  Effect.callback<string, Error>((resume) => {
    const { hostname, port } = new URL(url)
    const socket = Net.connect({ host: hostname, port: Number(port) }, () => socket.write(text))
    let answer = ""
    socket.setEncoding("latin1").on("data", (chunk: string) => void (answer += chunk))
    socket.on("error", (error) => resume(Effect.fail(error)))
    socket.on("close", () => resume(Effect.succeed(answer)))
  })

describe("a request without the length of its body", () => {
  const requests = [
    "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n\r\nnew",
    "PUT /v1/kv/a HTTP/1.0\r\n\r\n",
    "PUT /v1/kv/a?if-revision=1 HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "POST /v1/members HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\r\n",
    "POST /v1/configuration HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\r\n",
    "POST /v1/leadership HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\r\n"
  ]
  for (const request of requests) {
    it.live(`is refused with 411 and changes nothing: ${request.split("\r\n", 1)[0]}`, () =>
      Effect.gen(function*() {
        const { node, url } = yield* start()
        yield* send(`${url}/v1/kv/a`, "PUT", bytes("old"))
        const answer = yield* raw(url, request)
        assert.match(answer, /^HTTP\/1\.1 411 /)
        assert.include(answer, "\"_tag\":\"LengthRequired\"")
        assert.match(answer, /\r\nconnection: close\r\n/i)
        // The rest of the body is not read as another request.
        assert.strictEqual(answer.split("HTTP/1.1 ").length, 2)
        assert.strictEqual(node.proposed, 1)
        assert.strictEqual((yield* send(`${url}/v1/kv/a`)).body.toString(), "old")
      }))
  }
})

describe("If-Match and If-None-Match", () => {
  /** The key `a` has revision 2. */
  const startWithKey = Effect.gen(function*() {
    const started = yield* start()
    yield* send(`${started.url}/v1/kv/other`, "PUT", bytes("x"))
    yield* send(`${started.url}/v1/kv/a`, "PUT", bytes("old"))
    return started
  })

  it.live("reads and writes return the revision as ETag", () =>
    Effect.gen(function*() {
      const { url } = yield* startWithKey
      assert.strictEqual((yield* send(`${url}/v1/kv/a`)).headers.etag, "\"2\"")
      assert.strictEqual((yield* send(`${url}/v1/kv/a`, "PUT", bytes("new"))).headers.etag, "\"3\"")
    }))

  const writes: ReadonlyArray<[Record<string, string>, existing: number, missing: number]> = [
    [{ "if-match": "\"2\"" }, 200, 412],
    [{ "if-match": "\"1\"" }, 412, 412],
    [{ "if-match": "*" }, 200, 412],
    [{ "if-match": "\"1\", \"2\" , \"9\"" }, 200, 412],
    [{ "if-match": "\"1,2\",,\"2\"" }, 200, 412],
    [{ "if-match": "W/\"2\"" }, 412, 412],
    [{ "if-match": "W/\"2\", \"2\"" }, 200, 412],
    [{ "if-match": "\"02\"" }, 412, 412],
    [{ "if-match": "\"0\"" }, 412, 412],
    [{ "if-match": "\"\"" }, 412, 412],
    [{ "if-none-match": "*" }, 412, 200],
    [{ "if-none-match": "\"2\"" }, 412, 200],
    [{ "if-none-match": "W/\"2\"" }, 412, 200],
    [{ "if-none-match": "\"1\", \"9\"" }, 200, 200],
    [{ "if-match": "\"2\"", "if-none-match": "*" }, 412, 412],
    [{ "if-match": "*", "if-none-match": "\"1\"" }, 200, 412],
    [{ "if-match": "\"2\"", "if-unmodified-since": "Tue, 01 Jan 2030 00:00:00 GMT" }, 200, 412],
    [{ "if-match": "2" }, 400, 400],
    [{ "if-match": "" }, 400, 400],
    [{ "if-match": "*, \"2\"" }, 400, 400],
    [{ "if-match": "\"2" }, 400, 400],
    [{ "if-none-match": "2" }, 400, 400],
    [{ "if-unmodified-since": "Tue, 01 Jan 2030 00:00:00 GMT" }, 400, 400],
    [{ "content-range": "bytes 0-2/3" }, 400, 400],
    [{ "if-modified-since": "Tue, 01 Jan 2030 00:00:00 GMT", range: "bytes=0-1", "if-range": "\"9\"" }, 200, 200]
  ]
  for (const [headers, existing, missing] of writes) {
    it.live(`a write with ${JSON.stringify(headers)} is answered ${existing}, and ${missing} if the key does not exist`, () =>
      Effect.gen(function*() {
        const { url } = yield* startWithKey
        for (const method of existing === 200 ? ["PUT"] : ["PUT", "DELETE"]) {
          const body = method === "PUT" ? bytes("new") : undefined
          const none = yield* send(`${url}/v1/kv/none`, method, body, headers)
          assert.strictEqual(none.status, missing, `${method} ${none.body.toString()}`)
          if (missing === 200) yield* send(`${url}/v1/kv/none`, "DELETE")
          const found = yield* send(`${url}/v1/kv/a`, method, body, headers)
          assert.strictEqual(found.status, existing, `${method} ${found.body.toString()}`)
          const read = yield* send(`${url}/v1/kv/a`)
          if (existing !== 200) assert.strictEqual(read.body.toString(), "old")
          if (existing !== 200) assert.deepInclude(json(found), { outcome: "not-applied" })
          if (existing === 412) assert.deepInclude(json(found), { _tag: "PreconditionFailed", revision: 2 })
        }
      }))
  }

  it.live("if-revision keeps its own status, and must hold in addition to the headers", () =>
    Effect.gen(function*() {
      const { url } = yield* startWithKey
      const put = (query: string, headers: Record<string, string>) =>
        send(`${url}/v1/kv/a?${query}`, "PUT", bytes("new"), headers)
      assert.strictEqual(tagOf(yield* put("if-revision=1", { "if-match": "\"2\"" })), "RevisionMismatch")
      assert.strictEqual(tagOf(yield* put("if-revision=1", { "if-match": "*" })), "RevisionMismatch")
      assert.strictEqual(tagOf(yield* put("if-revision=2", { "if-match": "\"1\"" })), "PreconditionFailed")
      assert.strictEqual((yield* send(`${url}/v1/kv/a`)).body.toString(), "old")
      const written = yield* put("if-revision=2", { "if-match": "\"2\"" })
      assert.strictEqual(written.status, 200)
      const deleted = yield* send(`${url}/v1/kv/a`, "DELETE", undefined, { "if-match": String(written.headers.etag) })
      assert.deepInclude(json(deleted), { deleted: true })
    }))

  it.live("If-Match: * tries again if another write comes between its read and its write", () =>
    Effect.gen(function*() {
      const { node, url } = yield* startWithKey
      const other = yield* Effect.forkChild(
        Effect.forEach(Array.from({ length: 20 }), () => send(`${url}/v1/kv/a`, "PUT", bytes("other")))
      )
      const replies = yield* Effect.forEach(
        Array.from({ length: 20 }),
        () => send(`${url}/v1/kv/a`, "PUT", bytes("mine"), { "if-match": "*" }),
        { concurrency: 10 }
      )
      assert.deepStrictEqual(replies.map(({ status }) => status), replies.map(() => 200))
      yield* Fiber.join(other)
      assert.isAtLeast(node.proposed, 42)
    }))

  it.live("in a session, a condition that more than one revision can satisfy is refused", () =>
    Effect.gen(function*() {
      const { node, url } = yield* startWithKey
      const session = { "titan-session": "1", "titan-sequence": "1" }
      for (const condition of [{ "if-match": "*" }, { "if-match": "\"1\", \"2\"" }, { "if-none-match": "\"1\"" }]) {
        const reply = yield* send(`${url}/v1/kv/a`, "PUT", bytes("new"), { ...session, ...condition })
        assert.strictEqual(reply.status, 400)
        assert.include(messageOf(reply), "titan-session: ")
      }
      assert.strictEqual(node.proposed, 2)
    }))

  const reads: ReadonlyArray<[Record<string, string>, number]> = [
    [{ "if-none-match": "\"2\"" }, 304],
    [{ "if-none-match": "W/\"2\"" }, 304],
    [{ "if-none-match": "\"1\", \"2\"" }, 304],
    [{ "if-none-match": "*" }, 304],
    [{ "if-none-match": "\"1\"" }, 200],
    [{ "if-none-match": "2" }, 200],
    [{ "if-match": "\"2\"" }, 200],
    [{ "if-match": "\"1\"" }, 412],
    [{ "if-modified-since": "Tue, 01 Jan 2030 00:00:00 GMT" }, 200],
    [{ range: "bytes=0-1", "if-range": "\"2\"" }, 200]
  ]
  for (const [headers, status] of reads) {
    it.live(`a read with ${JSON.stringify(headers)} is answered ${status}`, () =>
      Effect.gen(function*() {
        const { node, url } = yield* startWithKey
        const reply = yield* send(`${url}/v1/kv/a`, "GET", undefined, headers)
        assert.strictEqual(reply.status, status)
        assert.deepStrictEqual([reply.headers.etag, reply.headers["titan-revision"]], ["\"2\"", "2"])
        assert.strictEqual(reply.body.toString(), status === 200 ? "old" : status === 304 ? "" : reply.body.toString())
        assert.strictEqual(node.reads, 1)
        assert.strictEqual((yield* send(`${url}/v1/kv/none`, "GET", undefined, headers)).status, 404)
      }))
  }

  it.live("a follower redirects a conditional write to the leader", () =>
    Effect.gen(function*() {
      const node = FakeNode.make("n2")
      node.onPropose = Effect.fail(new NotLeader({ leader: "n1" }))
      node.onRead = Effect.fail(new NotLeader({ leader: "n1" }))
      const { url } = yield* start({ node, urlOf: () => "http://n1:7101" })
      for (const condition of ["*", "\"1\"", "\"1\", \"2\""]) {
        assert.strictEqual((yield* send(`${url}/v1/kv/a`, "PUT", bytes("v"), { "if-match": condition })).status, 307)
      }
    }))

  it.live("a change of the cluster accepts no conditions", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      const changes: ReadonlyArray<[string, string]> = [
        ["POST", "/v1/members"],
        ["DELETE", "/v1/members/n2"],
        ["POST", "/v1/configuration"],
        ["POST", "/v1/leadership"]
      ]
      for (const [method, path] of changes) {
        const reply = yield* send(`${url}${path}`, method, bytes("{}"), { "if-match": "\"7\"" })
        assert.deepStrictEqual([reply.status, tagOf(reply)], [400, "BadRequest"], path)
        assert.include(messageOf(reply), "if-match: ")
      }
    }))
})

describe("caches", () => {
  it.live("must not keep any response, including errors and redirects", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start({ urlOf: () => "http://n1:7101" })
      yield* send(`${url}/v1/kv/a`, "PUT", bytes("old"))
      const asked: ReadonlyArray<[string, string, number]> = [
        ["GET", "/v1/kv/a", 200],
        ["GET", "/v1/kv/none", 404],
        ["GET", "/v1/kv", 200],
        ["GET", "/v1/kv?limit=0", 400],
        ["DELETE", "/v1/kv/a?if-revision=7", 409],
        ["GET", "/nowhere", 404],
        ["GET", "/v1/status", 200],
        ["GET", "/readyz", 200],
        ["GET", "/livez", 200],
        ["GET", "/openapi.json", 200],
        ["GET", "/v1/kv/%zz", 400]
      ]
      for (const [method, path, status] of asked) {
        const reply = yield* send(`${url}${path}`, method)
        assert.deepStrictEqual([reply.status, reply.headers["cache-control"]], [status, "no-store"], path)
      }
      const page = yield* send(`${url}/v1/kv/a`, "GET", undefined, { origin: "http://evil.example" })
      assert.deepStrictEqual([page.status, page.headers["cache-control"]], [403, "no-store"])
      node.onRead = Effect.fail(new NotLeader({ leader: "n1" }))
      const redirected = yield* send(`${url}/v1/kv/a`)
      assert.deepStrictEqual([redirected.status, redirected.headers["cache-control"]], [307, "no-store"])
      node.onRead = Effect.die(new Error("a defect"))
      const died = yield* send(`${url}/v1/kv/a`)
      assert.deepStrictEqual([died.status, died.headers["cache-control"]], [500, "no-store"])
    }))
})
