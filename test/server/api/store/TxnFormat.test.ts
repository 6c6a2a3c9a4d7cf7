import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import { encodeKey } from "../../../../src/layers/kv/client/KeyRange.ts"
import * as TxnFormat from "../../../../src/server/api/store/TxnFormat.ts"

describe("a transaction in JSON", () => {
  it("has its operations for the servers, and its results in JSON", () => {
    const txn = Result.getOrThrow(TxnFormat.parse({
      compare: [{ key: "a", text: "ä" }],
      then: [{ put: { key: "b", text: "x" } }],
      else: [{ get: { key: "a" } }]
    }))
    assert.deepStrictEqual(Result.getOrThrow(txn.operation), {
      _tag: "Txn",
      compare: [{ keys: { from: encodeKey("a") }, is: "=", to: { _tag: "Value", value: encodeKey("ä") } }],
      then: [{ _tag: "Put", key: encodeKey("b"), value: encodeKey("x") }],
      else: [{ _tag: "Get", keys: { from: encodeKey("a") } }]
    })
    const item = { key: encodeKey("a"), value: encodeKey("x"), createRevision: 3, revision: 4, version: 2, lease: 12 }
    const got = { _tag: "Got", items: [item], count: 1, more: false } as const
    assert.deepStrictEqual(txn.resultOf({ _tag: "Ran", succeeded: false, results: [got] }), {
      succeeded: false,
      results: [{
        items: [{ key: "a", value: "eA==", createRevision: 3, revision: 4, version: 2, lease: "12" }],
        count: 1,
        more: false
      }]
    })
  })

  it("is refused with the name of the invalid property", () => {
    const problem = TxnFormat.parse({ then: [{ put: { key: "b", text: "x", ttl: 5 } }] })
    assert.deepStrictEqual(problem, Result.fail("then.0.put.ttl: there is no such property"))
  })
})
