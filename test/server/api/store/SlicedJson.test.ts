/**
 * Responses with keys. Long ones must look like short ones.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { KeyValue, OperationResult } from "../../../../src/layers/kv/full-path/Operations.ts"
import * as SlicedJson from "../../../../src/server/api/store/SlicedJson.ts"
import { send } from "../../../layers/httpRequests.ts"
import { base64, start } from "../../../layers/kv/http/storeServer.ts"
import { bytes, get, put, range, txn } from "../../../layers/kv/store/coordinated.ts"

const many = 1001

const filled = Effect.fnUntraced(function*() {
  const server = yield* start()
  const { store } = server
  yield* store.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 7 })
  yield* store.run(put("a", "1"))
  const keys = Array.from({ length: many }, (_, i) => `k${String(i).padStart(4, "0")}`)
  for (let i = 0; i < many; i += 100) {
    yield* store.run(txn([], keys.slice(i, i + 100).map((key) => put(key, "v", { lease: 7 }))))
  }
  return { ...server, keys }
})

describe("a response with keys", () => {
  it.live("has its fields in the order of Titan 0.1.0", () =>
    Effect.gen(function*() {
      const { store, url } = yield* start()
      yield* store.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 7 })
      yield* store.run(txn([], [put("k1", "v", { lease: 7 }), put("\"\n", "")]))
      const text = (path: string, method = "GET", body?: object) =>
        Effect.map(
          send(`${url}${path}`, method, body && bytes(JSON.stringify(body))),
          (reply) => reply.body.toString()
        )
      const all = `{"key":"\\"\\n","value":"","revision":2,"createRevision":2,"version":1}`
        + `,{"key":"k1","value":"dg==","revision":2,"createRevision":2,"version":1,"lease":"7"}`
      assert.strictEqual(
        yield* text("/v1/kv"),
        `{"items":[{"key":"\\"\\n","value":"","revision":2},{"key":"k1","value":"dg==","revision":2}],"revision":2,"more":false}`
      )
      assert.strictEqual(
        yield* text("/v1/kv?order=ascending"),
        `{"items":[${all}],"count":2,"revision":2,"more":false}`
      )
      assert.strictEqual(yield* text("/v1/leases"), `{"leases":[{"lease":"7","ttlMs":1000}],"revision":2}`)
      assert.strictEqual(yield* text("/v1/leases/7"), `{"lease":"7","ttlMs":1000,"keys":[{"key":"k1"}]}`)
      const then = [{ get: { prefix: "k", keysOnly: true } }, { put: { key: "a", value: base64("1"), previous: true } }]
      assert.strictEqual(
        yield* text("/v1/txn", "POST", { then }),
        `{"succeeded":true,"revision":1,"results":[{"items":[{"key":"k1","revision":2,"createRevision":2,"version":1,"lease":"7"}],"count":1,"more":false},{}]}`
      )
      assert.strictEqual(
        yield* text("/v1/kv?start=%00&end=l&previous=true", "DELETE"),
        `{"revision":2,"deleted":3,"previous":[${
          all.replace("},{", `},{"key":"a","value":"MQ==","revision":1,"createRevision":1,"version":1},{`)
        }]}`
      )
    }))

  it.live("has the same form if it is long", () =>
    Effect.gen(function*() {
      const { ask, keys, store, url } = yield* filled()
      const { revision } = store.local.state
      const [status, all] = yield* ask("POST", "/v1/txn", {
        then: [
          { get: { prefix: "k" } },
          { get: { key: "a" } },
          { txn: { then: [{ get: { prefix: "", keysOnly: true } }] } }
        ]
      })
      assert.strictEqual(status, 200)
      const [first] = (yield* ask("POST", "/v1/txn", { then: [{ get: { prefix: "k", limit: 1 } }] }))
        .slice(1) as ReadonlyArray<{ readonly results: ReadonlyArray<{ readonly items: ReadonlyArray<unknown> }> }>
      const found = all as {
        readonly revision: number
        readonly succeeded: boolean
        readonly results: ReadonlyArray<{ readonly items: ReadonlyArray<{ readonly key: string }> }>
      }
      assert.deepInclude(found, { revision, succeeded: true })
      assert.deepStrictEqual(found.results[0]?.items.map(({ key }) => key), keys)
      assert.deepStrictEqual(found.results[0]?.items[0], first?.results[0]?.items[0])
      const { body, headers } = yield* send(`${url}/v1/kv?prefix=k&limit=1000&order=ascending`)
      assert.isAbove(body.length, 64 << 10)
      assert.deepInclude(headers, { "content-length": String(body.length), "content-type": "application/json" })
      const [, lease] = yield* ask("GET", "/v1/leases/7")
      assert.deepStrictEqual(lease, { lease: "7", ttlMs: 1000, keys: keys.map((key) => ({ key })) })
      const [, deleted] = yield* ask("DELETE", "/v1/kv?prefix=k&previous=true")
      assert.deepInclude(deleted, { deleted: many })
      assert.deepStrictEqual((deleted as { readonly previous: unknown }).previous, found.results[0]?.items)
    }))

  it.live("has all leases", () =>
    Effect.gen(function*() {
      const { ask, store } = yield* start()
      const leases = Array.from({ length: many }, (_, i) => ({ lease: String(i + 1), ttlMs: 1000 }))
      for (let lease = 1; lease <= many; lease++) yield* store.execute({ _tag: "GrantLease", ttlMs: 1000, lease })
      assert.deepStrictEqual(yield* ask("GET", "/v1/leases"), [200, { leases, revision: 0 }])
    }))

  it.effect("is written in slices", () =>
    Effect.gen(function*() {
      const item: KeyValue = {
        key: bytes("k"),
        value: bytes("v"),
        createRevision: 1,
        revision: 2,
        version: 3,
        lease: 4
      }
      const items = Array.from({ length: 20_000 }, () => item)
      const result: OperationResult = {
        _tag: "Ran",
        succeeded: true,
        results: [{ _tag: "Got", items, count: 9, more: true }]
      }
      const operation = txn([], [get(range("k", "l"))])
      let turns = 0
      const others = yield* Effect.forkChild(
        Effect.forever(Effect.andThen(Effect.sync(() => turns++), Effect.yieldNow))
      )
      const response = yield* SlicedJson.respond(SlicedJson.result(operation, result, 5))
      others.interruptUnsafe()
      assert.isAbove(turns, 10)
      assert(response.body._tag === "Stream")
      const body = yield* Stream.mkUint8Array(response.body.stream)
      assert.strictEqual(response.body.contentLength, body.length)
      const json = { key: "k", value: base64("v"), createRevision: 1, revision: 2, version: 3, lease: "4" }
      const expected = {
        succeeded: true,
        revision: 5,
        results: [{ items: items.map(() => json), count: 9, more: true }]
      }
      assert.deepStrictEqual(JSON.parse(new TextDecoder().decode(body)), expected)
    }))
})
