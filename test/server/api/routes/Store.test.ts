import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { DiskFull, NotLeader, type Role } from "../../../../src/services/RaftNode.ts"
import { bytes, json, send } from "../../../layers/httpRequests.ts"
import { base64, start, tokensFor } from "../../../layers/kv/http/storeServer.ts"

const tagOf = (body: unknown): string | undefined => (body as { readonly _tag?: string })._tag

describe("leases", () => {
  it.live("are granted, listed and revoked, and keys are attached with PUT", () =>
    Effect.gen(function*() {
      const { ask, url } = yield* start()
      assert.deepStrictEqual(yield* ask("POST", "/v1/leases", { ttlMs: 5000 }), [200, { lease: "1", ttlMs: 5000 }])
      assert.deepStrictEqual(
        yield* ask("POST", "/v1/leases", { ttlMs: 9000, lease: "77" }),
        [200, { lease: "77", ttlMs: 9000 }]
      )
      const put = yield* send(`${url}/v1/kv/a?lease=77`, "PUT", bytes("v"))
      assert.deepStrictEqual([put.status, put.headers["etag"]], [200, "\"3\""])
      yield* ask("POST", "/v1/txn", { then: [{ put: { keyBase64: "/w==", value: "", lease: "77" } }] })
      assert.deepStrictEqual(yield* ask("GET", "/v1/leases"), [200, {
        leases: [{ lease: "1", ttlMs: 5000 }, { lease: "77", ttlMs: 9000 }],
        revision: 4
      }])
      assert.deepStrictEqual(yield* ask("GET", "/v1/leases/77"), [200, {
        lease: "77",
        ttlMs: 9000,
        keys: [{ key: "a" }, { keyBase64: "/w==" }]
      }])
      assert.deepStrictEqual(yield* ask("GET", "/v1/leases?keys=true"), [200, {
        leases: [
          { lease: "1", ttlMs: 5000, keys: [] },
          { lease: "77", ttlMs: 9000, keys: [{ key: "a" }, { keyBase64: "/w==" }] }
        ],
        revision: 4
      }])
      assert.strictEqual((yield* ask("GET", "/v1/leases?keys=maybe"))[0], 400)
      assert.deepStrictEqual(yield* ask("DELETE", "/v1/leases/77"), [200, { revision: 5, deleted: 2 }])
      assert.deepStrictEqual(yield* ask("GET", "/v1/kv?count-only"), [200, {
        items: [],
        count: 0,
        revision: 5,
        more: false
      }])
    }))

  it.live("get 404 if they do not exist, and ids in use 409", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      yield* ask("POST", "/v1/leases", { ttlMs: 5000, lease: 3 })
      for (
        const [method, path, body, status, tag] of [
          ["GET", "/v1/leases/8", undefined, 404, "LeaseNotFound"],
          ["DELETE", "/v1/leases/8", undefined, 404, "LeaseNotFound"],
          ["PUT", "/v1/kv/a?lease=8", "v", 404, "LeaseNotFound"],
          ["POST", "/v1/leases", { ttlMs: 5000, lease: "3" }, 409, "LeaseExists"],
          ["POST", "/v1/leases", { ttlMs: 0 }, 400, "BadRequest"],
          ["POST", "/v1/leases", { ttl: 5 }, 400, "BadRequest"],
          ["GET", "/v1/leases/x", undefined, 400, "BadRequest"],
          ["PUT", "/v1/kv/a?lease=0", "v", 400, "BadRequest"]
        ] as const
      ) {
        const [actual, error] = yield* ask(method, path, body)
        assert.deepStrictEqual([actual, tagOf(error)], [status, tag], `${method} ${path}`)
        assert.strictEqual((error as { outcome: string }).outcome, "not-applied")
      }
    }))

  it.live("attach a key only if it has the expected revision", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      yield* ask("POST", "/v1/leases", { ttlMs: 5000 })
      yield* ask("PUT", "/v1/kv/a", "1")
      const put = (query: string, headers: Record<string, string> = {}) =>
        Effect.map(ask("PUT", `/v1/kv/a?lease=1${query}`, "2", headers), ([status, body]) => [status, tagOf(body)])
      assert.deepStrictEqual(yield* put("&if-revision=9"), [409, "RevisionMismatch"])
      assert.deepStrictEqual(yield* put("", { "if-none-match": "*" }), [412, "PreconditionFailed"])
      assert.deepStrictEqual(yield* put("&if-revision=2"), [200, undefined])
      assert.deepStrictEqual(yield* put("", { "if-match": "\"5\", \"6\"" }), [200, undefined])
    }))

  it.live("are renewed by the leader, to which other servers redirect", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start({ urlOf: (id) => id === "n2" ? "http://n2:7101" : undefined })
      node.onRead = Effect.fail(new NotLeader({ leader: "n2" }))
      const reply = yield* send(`${url}/v1/leases/1/keep-alive`, "POST")
      assert.deepStrictEqual([reply.status, reply.headers.location], [307, "http://n2:7101/v1/leases/1/keep-alive"])
    }))
})

describe("history", () => {
  it.live("is described, and compacted up to any revision", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      for (const value of ["1", "2", "3"]) yield* ask("PUT", "/v1/kv/a", value)
      const [status, before] = yield* ask("GET", "/v1/store")
      assert.strictEqual(status, 200)
      assert.deepInclude(before as object, { revision: 3, compactedRevision: 0, keys: 1, leases: 0 })
      assert.deepStrictEqual(yield* ask("POST", "/v1/compaction", { revision: 2 }), [200, { revision: 2 }])
      assert.deepStrictEqual(yield* ask("POST", "/v1/compaction", { revision: 1 }), [200, { revision: 2 }])
      assert.deepStrictEqual(yield* ask("POST", "/v1/compaction"), [200, { revision: 3 }])
      assert.deepInclude((yield* ask("GET", "/v1/store"))[1] as object, { revision: 3, compactedRevision: 3 })
      const [future, error] = yield* ask("POST", "/v1/compaction", { revision: 50 })
      assert.deepStrictEqual([future, tagOf(error)], [400, "FutureRevision"])
    }))
})

describe("a timeline", () => {
  it.live("is part of the description, and lists can name it", () =>
    Effect.gen(function*() {
      const { ask, store } = yield* start({ level: 2 })
      yield* ask("PUT", "/v1/kv/a", "1")
      assert.notProperty((yield* ask("GET", "/v1/store"))[1], "timeline")
      const id = "0123456789abcdef"
      yield* store.execute({ _tag: "BeginTimeline", id, clusterId: "c", timeMs: 5 })
      assert.deepInclude((yield* ask("GET", "/v1/store"))[1] as object, { timeline: { id, revision: 0, timeMs: 5 } })
      const page = yield* ask("GET", `/v1/kv?timeline=${id}`)
      assert.deepStrictEqual(page[0], 200, JSON.stringify(page))
      const [other, error] = yield* ask("GET", "/v1/kv?timeline=other")
      assert.deepStrictEqual([other, tagOf(error)], [410, "Compacted"])
    }))
})

describe("a full store", () => {
  it.live("gets 507 without Retry-After, because waiting does not help", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      const full = new DiskFull({ isStoreFull: true })
      node.onPropose = Effect.fail(full)
      const reply = yield* send(`${url}/v1/kv/a`, "PUT", bytes("v"))
      assert.deepStrictEqual([reply.status, reply.headers["retry-after"]], [507, undefined])
      assert.deepStrictEqual(json(reply), {
        _tag: "DiskFull",
        message: full.message,
        isStoreFull: true,
        outcome: "not-applied"
      })
    }))
})

describe("a token", () => {
  it.live("with the role read may read and watch, and run transactions that only read", () =>
    Effect.gen(function*() {
      const { headers: [reader, writer], tokens } = tokensFor("read", "write")
      const { ask, node } = yield* start({ tokens })
      const get = { then: [{ get: { key: "a" } }] }
      const put = { then: [{ put: { key: "a", value: base64("v") } }] }
      const asked: ReadonlyArray<readonly [string, string, unknown, Role]> = [
        ["GET", "/v1/leases", undefined, "read"],
        ["GET", "/v1/store", undefined, "read"],
        ["POST", "/v1/txn", get, "read"],
        ["POST", "/v1/txn", put, "write"],
        ["POST", "/v1/txn", { then: [{ txn: put }] }, "write"],
        ["POST", "/v1/leases", { ttlMs: 5000 }, "write"],
        ["POST", "/v1/compaction", {}, "write"],
        ["DELETE", "/v1/kv?prefix=x", undefined, "write"],
        ["DELETE", "/v1/leases/1", undefined, "write"]
      ]
      for (const [method, path, body, role] of asked) {
        const statusWith = (headers: Record<string, string> | undefined) =>
          Effect.map(ask(method, path, body, headers), ([status]) => status)
        const before = node.proposed
        assert.strictEqual(yield* statusWith(reader), role === "read" ? 200 : 403, `${method} ${path}`)
        assert.strictEqual(node.proposed, before)
        assert.notStrictEqual(yield* statusWith(writer), 403, `${method} ${path}`)
      }
      assert.strictEqual((yield* ask("POST", "/v1/txn", get))[0], 401)
    }))
})
