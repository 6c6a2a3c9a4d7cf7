import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { codecs } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { json, send } from "../../../layers/httpRequests.ts"
import { base64, start } from "../../../layers/kv/http/storeServer.ts"

const item = (key: string, value: string, revision: number, createRevision = revision, version = 1) => ({
  key,
  value: base64(value),
  revision,
  createRevision,
  version
})

const put = (key: string, value: string) => ({ put: { key, value: base64(value) } })

describe("POST /v1/txn", () => {
  it.live("runs `then` if all conditions hold, and `else` otherwise", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      yield* ask("POST", "/v1/txn", { then: [put("a", "1")] })
      const txn = { compare: [{ key: "a", revision: 1 }], then: [put("b", "2")], else: [{ get: { key: "a" } }] }
      assert.deepStrictEqual(yield* ask("POST", "/v1/txn", txn), [200, { succeeded: true, revision: 2, results: [{}] }])
      yield* ask("POST", "/v1/txn", { then: [put("a", "3")] })
      assert.deepStrictEqual(yield* ask("POST", "/v1/txn", txn), [200, {
        succeeded: false,
        revision: 3,
        results: [{ items: [item("a", "3", 3, 1, 2)], count: 1, more: false }]
      }])
    }))

  it.live("runs gets, puts, deletes and nested transactions in order", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      yield* ask("POST", "/v1/txn", { then: [put("p/1", "1"), put("p/2", "2"), put("q", "3")] })
      const [status, outcome] = yield* ask("POST", "/v1/txn", {
        then: [
          { put: { key: "q", value: base64("4"), previous: true } },
          { delete: { prefix: "p/", previous: true } },
          { get: { prefix: "", keysOnly: true } },
          {
            txn: {
              compare: [{ key: "q", value: base64("4") }],
              then: [{ get: { start: "a", end: "z", countOnly: true } }]
            }
          }
        ]
      })
      assert.deepStrictEqual(
        [status, outcome],
        [200, {
          succeeded: true,
          revision: 2,
          results: [
            { previous: item("q", "3", 1) },
            { deleted: 2, previous: [item("p/1", "1", 1), item("p/2", "2", 1)] },
            { items: [{ key: "q", revision: 2, createRevision: 1, version: 2 }], count: 1, more: false },
            { succeeded: true, results: [{ items: [], count: 1, more: false }] }
          ]
        }]
      )
    }))

  it.live("name the key that a put needs, in base64 if it is not text", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      for (const [key, name] of [[{ key: "a" }, "a"], [{ keyBase64: "/w==" }, "/w=="]] as const) {
        const [status, body] = yield* ask("POST", "/v1/txn", { then: [{ put: { ...key, keepValue: true } }] })
        assert.strictEqual(status, 412)
        assert.include((body as { message: string }).message, `the key "${name}" does not exist`)
      }
    }))

  it.live("compares every property of a key, with four operators", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      const [, { lease }] = (yield* ask("POST", "/v1/leases", { ttlMs: 60_000 })) as [number, { lease: string }]
      yield* ask("POST", "/v1/txn", { then: [{ put: { key: "a", value: base64("b"), lease } }] })
      yield* ask("POST", "/v1/txn", { then: [{ put: { key: "a", keepValue: true, keepLease: true } }] })
      const holds = (compare: object) =>
        Effect.map(
          ask("POST", "/v1/txn", { compare: [compare], then: [] }),
          ([, outcome]) => (outcome as { succeeded: boolean }).succeeded
        )
      for (
        const [compare, expected] of [
          [{ key: "a", revision: 3 }, true],
          [{ key: "a", createRevision: 2 }, true],
          [{ key: "a", version: 2 }, true],
          [{ key: "a", lease }, true],
          [{ key: "a", lease: Number(lease) }, true],
          [{ key: "a", lease: 0 }, false],
          [{ key: "a", value: base64("b") }, true],
          [{ key: "a", value: base64("a"), is: ">" }, true],
          [{ key: "a", value: base64("a"), is: "<" }, false],
          [{ key: "a", version: 2, is: "!=" }, false],
          [{ key: "missing", revision: 0 }, true],
          [{ prefix: "", version: 1, is: ">" }, true]
        ] as const
      ) {
        assert.strictEqual(yield* holds(compare), expected, JSON.stringify(compare))
      }
    }))

  it.live("takes and returns keys that are not text in base64", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      const key = { keyBase64: "/w==" }
      yield* ask("POST", "/v1/txn", { then: [{ put: { ...key, value: "" } }] })
      const [, outcome] = yield* ask("POST", "/v1/txn", { then: [{ get: key }] })
      const { results: [{ items: [found] }] } = outcome as { results: [{ items: [object] }] }
      assert.deepStrictEqual(found, { ...key, value: "", revision: 1, createRevision: 1, version: 1 })
    }))

  it.live("adds nothing to the log if it only reads", () =>
    Effect.gen(function*() {
      const { ask, node } = yield* start()
      yield* ask("POST", "/v1/txn", { then: [{ get: { key: "a" } }, { txn: { then: [{ get: { key: "b" } }] } }] })
      assert.deepStrictEqual([node.proposed, node.reads], [0, 1])
    }))

  it.live("can be repeated in a session, but not with the number of another write", () =>
    Effect.gen(function*() {
      const { ask, node } = yield* start()
      const headers = { "titan-session": "7", "titan-sequence": "1" }
      const txn = { then: [put("a", "1")] }
      assert.strictEqual((yield* ask("POST", "/v1/txn", txn, headers))[0], 200)
      assert.deepStrictEqual(node.sequenced, [{ session: 7, sequence: 1, firstUnanswered: 1 }])
      // The stored answer to a put of one key.
      node.onSequenced = Effect.succeed(Uint8Array.of(0, 1, 63, 240, 0, 0, 0, 0, 0, 0))
      const [status, error] = yield* ask("POST", "/v1/txn", txn, headers)
      assert.strictEqual(status, 400)
      assert.include((error as { message: string }).message, "titan-sequence: another write was applied")
      // The stored answer to a transaction.
      node.onSequenced = Effect.succeed(Uint8Array.of(0, 2, 0, 0))
      assert.deepStrictEqual(yield* ask("PUT", "/v1/kv/a", "", headers), [status, error])
      // The stored answer to the deletion of a range.
      const deleted = { _tag: "Done", revision: 5, result: { _tag: "Deleted", deleted: 1 } } as const
      node.onSequenced = Effect.succeed(Reply.success(codecs.result.encode(deleted)))
      assert.deepStrictEqual(yield* ask("POST", "/v1/txn", txn, headers), [status, error])
      assert.deepStrictEqual(yield* ask("PUT", "/v1/kv/a?lease=1", "", headers), [status, error])
    }))
})

const value = base64("v")

/** Invalid transactions, with the beginning of the message. */
const invalid: ReadonlyArray<readonly [body: unknown, message: string]> = [
  ["{", "body: must be JSON"],
  ["", "give operations in then, in else, or in both"],
  [{ than: [] }, "than: there is no such property"],
  [{ then: [{}] }, "then.0: give exactly one of get, put, delete and txn"],
  [{ then: [{ get: { key: "a" }, put: { key: "a", value } }] }, "then.0: give exactly one"],
  [{ then: [{ put: { key: "a", value: "hello" } }] }, "then.0.put.value: must be base64"],
  [{ then: [{ put: { key: "a", val: value } }] }, "then.0.put.val: there is no such property"],
  [{ then: [{ put: { key: "a" } }] }, "then.0.put: give either value (in base64), text or keepValue"],
  [{ then: [{ put: { key: "", value } }] }, "then.0.put.key: must not be empty"],
  [{ then: [{ put: { key: "\ud800", value } }] }, "then.0.put.key: must be valid Unicode"],
  [{ then: [{ put: { key: "a", text: "\ud800" } }] }, "then.0.put.text: must be valid Unicode"],
  [{ then: [{ put: { key: "a", keyBase64: "YQ==", value } }] }, "then.0.put.key: give either key or keyBase64"],
  [{ then: [{ put: { key: "k".repeat(4097), value } }] }, "then[0]: a key has at most 4096 bytes"],
  [{ then: [{ delete: {} }] }, "then.0.delete: give a key, a prefix, or a range"],
  [{ then: [put("a", "1"), put("a", "2")] }, "the transaction changes the key \"a\" twice"],
  [{ compare: [{ key: "a" }], then: [] }, "compare.0: give exactly one of value, text, version"],
  [{ compare: [{ key: "a", revision: "7" }], then: [] }, "compare.0.revision: "],
  [{ then: Array.from({ length: 129 }, () => ({ get: { key: "a" } })) }, "a transaction has at most 128 operations"],
  [`{"then":[${"{\"txn\":{\"then\":[".repeat(50_000)}${"]}}".repeat(50_000)}]}`, "body: has too many operations"],
  [{ then: Array.from({ length: 15_000 }, () => ({ get: { key: "a" } })) }, "body: has too many operations"]
]

describe("an invalid transaction", () => {
  it.live("changes nothing, and the response names the place", () =>
    Effect.gen(function*() {
      const { ask, store } = yield* start()
      for (const [body, message] of invalid) {
        const [status, error] = yield* ask("POST", "/v1/txn", body)
        const label = JSON.stringify(body).slice(0, 60)
        assert.strictEqual(status, 400, label)
        assert.deepInclude(error as object, { _tag: "BadRequest", outcome: "not-applied" }, label)
        assert.isTrue((error as { message: string }).message.startsWith(message), `${label}: ${JSON.stringify(error)}`)
      }
      assert.strictEqual(store.local.state.revision, 0)
    }))

  it.live("is refused if its body is too long, or not UTF-8", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ valueBytesMax: 1000 })
      const latin1 = Buffer.from(JSON.stringify({ then: [put("é", "1")] }), "latin1")
      const garbled = yield* send(`${url}/v1/txn`, "POST", latin1)
      assert.deepInclude(json(garbled), { _tag: "BadRequest", message: "body: must be JSON" })
      const long = yield* send(`${url}/v1/txn`, "POST", new Uint8Array(100_000))
      assert.strictEqual(long.status, 413)
      assert.deepInclude(json(long), { _tag: "TooLarge", limitBytes: 67_536, outcome: "not-applied" })
    }))
})
