import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { bytes, json, keyPath, send } from "../../../layers/httpRequests.ts"
import { base64, start } from "../../../layers/kv/http/storeServer.ts"

/** Starts a server with the keys a, b/1, b/2 and FF, of the revisions 1 to 4. */
const filled = Effect.gen(function*() {
  const server = yield* start()
  for (const key of ["a", "b/1", "b/2"]) yield* send(`${server.url}${keyPath(key)}`, "PUT", bytes(key))
  yield* server.ask("POST", "/v1/txn", { then: [{ put: { keyBase64: "/w==", value: base64("ff") } }] })
  return server
})

type Item = { readonly key?: string; readonly keyBase64?: string }

describe("GET /v1/kv", () => {
  it.live("answers without new parameters as before", () =>
    Effect.gen(function*() {
      const { ask } = yield* filled
      assert.deepStrictEqual(yield* ask("GET", "/v1/kv?prefix=b&limit=1"), [200, {
        items: [{ key: "b/1", value: base64("b/1"), revision: 2 }],
        revision: 4,
        more: true
      }])
    }))

  it.live("returns the keys of a range, sorted, counted, and without values", () =>
    Effect.gen(function*() {
      const { ask } = yield* filled
      const keysOf = (query: string) =>
        Effect.map(ask("GET", `/v1/kv?${query}`), ([status, body]) => {
          assert.strictEqual(status, 200, `${query}: ${JSON.stringify(body)}`)
          const { count, items, more } = body as { items: ReadonlyArray<Item>; count: number; more: boolean }
          return [items.map(({ key, keyBase64 }) => key ?? `base64 ${keyBase64}`).join(" "), count, more]
        })
      for (
        const [query, ...expected] of [
          ["keys-only", "a b/1 b/2 base64 /w==", 4, false],
          ["key=a", "a", 1, false],
          ["key=b", "", 0, false],
          ["keyBase64=%2Fw%3D%3D", "base64 /w==", 1, false],
          ["start=b/1", "b/1 b/2 base64 /w==", 3, false],
          ["start=b/1&end=b/2", "b/1", 1, false],
          ["end=b/2&limit=1", "a", 2, true],
          ["end=b/2&limit=1&after=a", "b/1", 1, false],
          ["prefixBase64=Yg", "b/1 b/2", 2, false],
          ["count-only&prefix=b", "", 2, false],
          ["count-only=false&prefix=b", "b/1 b/2", 2, false],
          ["order=descending&limit=2", "base64 /w== b/2", 4, true],
          ["order=descending&limit=2&after=b/2", "b/1 a", 2, false],
          ["sort-by=revision&order=descending&prefix=b", "b/2 b/1", 2, false],
          ["min-revision=2&max-revision=3", "b/1 b/2", 4, false],
          ["min-create-revision=3&max-create-revision=3", "b/2", 4, false],
          ["revision=2", "a b/1", 2, false]
        ] as const
      ) assert.deepStrictEqual(yield* keysOf(query), expected, query)
      const [, body] = yield* ask("GET", "/v1/kv?keys-only=true&limit=1")
      assert.deepStrictEqual(body, {
        items: [{ key: "a", revision: 1, createRevision: 1, version: 1 }],
        count: 4,
        revision: 4,
        more: true
      })
    }))

  it.live("refuses parameters that are wrong or contradict each other, and names them", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      for (
        const [query, message] of [
          ["keys", "keys: no such parameter; there are prefix, "],
          ["keys-only=yes", "keys-only: must be true or false"],
          ["sort-by=size", "sort-by: must be key, value, "],
          ["order=up", "order: must be ascending or descending"],
          ["sort-by=value&after=a", "after: only for ranges that are sorted by key"],
          ["revision=0", "revision: must be a whole number from 1"],
          ["keyBase64=*", "keyBase64: must be base64"],
          ["key=a&keyBase64=YQ", "key: give either key or keyBase64"],
          ["key=a&prefix=a", "give only one of key, prefix, and a range"],
          ["start=a&end=", "end: must not be empty"],
          ["previous", "previous: no such parameter"]
        ] as const
      ) {
        const [status, error] = yield* ask("GET", `/v1/kv?${query}`)
        assert.strictEqual(status, 400, query)
        assert.isTrue((error as { message: string }).message.startsWith(message), JSON.stringify(error))
      }
    }))
})

describe("earlier revisions", () => {
  it.live("GET returns the value and its headers as they were, and 404 for a key that did not exist", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      yield* send(`${url}/v1/kv/a`, "PUT", bytes("1"))
      yield* send(`${url}/v1/kv/a`, "PUT", bytes("2"))
      yield* send(`${url}/v1/kv/b`, "PUT", bytes("3"))
      const past = yield* send(`${url}/v1/kv/a?revision=1`)
      assert.strictEqual(past.body.toString(), "1")
      assert.deepInclude(past.headers, { "titan-revision": "1", "titan-version": "1", etag: "\"1\"" })
      const missing = yield* send(`${url}/v1/kv/b?revision=2`)
      assert.deepStrictEqual([missing.status, json(missing)], [404, { _tag: "KeyNotFound", revision: 3 }])
    }))

  it.live("are refused if they are compacted, or have not happened", () =>
    Effect.gen(function*() {
      const { ask } = yield* filled
      assert.deepStrictEqual(yield* ask("POST", "/v1/compaction", { revision: 3 }), [200, { revision: 3 }])
      for (const path of ["/v1/kv/a?revision=2", "/v1/kv?revision=2"]) {
        const [status, error] = yield* ask("GET", path)
        assert.strictEqual(status, 410)
        assert.deepInclude(error as object, { _tag: "Compacted", revision: 3, outcome: "not-applied" })
      }
      const [status, error] = yield* ask("GET", "/v1/kv/a?revision=9")
      assert.strictEqual(status, 400)
      assert.deepInclude(error as object, { _tag: "FutureRevision", revision: 4 })
    }))
})

describe("DELETE /v1/kv", () => {
  it.live("deletes a prefix or a range at once, and returns the number of keys", () =>
    Effect.gen(function*() {
      const { ask } = yield* filled
      assert.deepStrictEqual(yield* ask("DELETE", "/v1/kv?prefix=b/"), [200, { revision: 5, deleted: 2 }])
      const [, deleted] = yield* ask("DELETE", "/v1/kv?end=b&previous")
      assert.deepStrictEqual(deleted, {
        revision: 6,
        deleted: 1,
        previous: [{ key: "a", value: base64("a"), revision: 1, createRevision: 1, version: 1 }]
      })
      assert.deepStrictEqual(yield* ask("DELETE", "/v1/kv?all"), [200, { revision: 7, deleted: 1 }])
    }))

  it.live("deletes nothing if the request could mean something else", () =>
    Effect.gen(function*() {
      const { ask, node } = yield* filled
      const before = node.proposed
      for (
        const [path, message] of [
          ["/v1/kv", "give a key, a prefix, or a range from start to end; for all keys of the store, all=true"],
          ["/v1/kv?prefix=", "prefix: is empty"],
          ["/v1/kv?start=&end=b", "start: is empty"],
          ["/v1/kv?start=b&end=", "end: must not be empty"],
          ["/v1/kv?prefix=b&all", "all: give either all or a range"],
          ["/v1/kv?prefix=b&limit=1", "limit: no such parameter"],
          ["/v1/kv/a?revision=1", "revision: no such parameter"]
        ] as const
      ) {
        const [status, error] = yield* ask("DELETE", path)
        assert.strictEqual(status, 400, path)
        assert.isTrue((error as { message: string }).message.startsWith(message), JSON.stringify(error))
      }
      const [status] = yield* ask("DELETE", "/v1/kv?prefix=b", undefined, { "if-match": "\"2\"" })
      assert.deepStrictEqual([status, node.proposed], [400, before])
    }))
})

describe("a server of a cluster that is being upgraded", () => {
  it.live("serves the old requests, and refuses the new ones with 501", () =>
    Effect.gen(function*() {
      const { ask, url } = yield* start({ level: 0 })
      assert.strictEqual((yield* send(`${url}/v1/kv/a`, "PUT", bytes("1"))).status, 200)
      assert.strictEqual((yield* ask("GET", "/v1/kv"))[0], 200)
      for (
        const [method, path, body] of [
          ["GET", "/v1/kv?keys-only", undefined],
          ["DELETE", "/v1/kv?prefix=a", undefined],
          ["POST", "/v1/leases", { ttlMs: 5000 }],
          ["GET", "/v1/store", undefined]
        ] as const
      ) {
        const [status, error] = yield* ask(method, path, body)
        assert.strictEqual(status, 501, path)
        assert.deepInclude(error as object, { _tag: "Malformed", outcome: "not-applied" })
      }
    }))
})
