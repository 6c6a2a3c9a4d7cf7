/** The encodings of messages. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Messages from "../../../src/server/etcd/Messages.ts"
import { binary, json, streaming } from "../../../src/server/etcd/Method.ts"
import * as Protobuf from "../../../src/server/etcd/Protobuf.ts"

const key = Buffer.from("key")
const noBytes = new Uint8Array(0)

describe("a message in JSON", () => {
  it("has Base64, long numbers as text, and no default values", () => {
    const kv = { key, value: Buffer.alloc(0), modRevision: 2n ** 60n, version: 0n }
    assert.deepStrictEqual(Protobuf.encodeJson(Messages.RangeResponse, { kvs: [kv], more: true, count: 0n }), {
      kvs: [{ key: "a2V5", mod_revision: "1152921504606846976" }],
      more: true
    })
    assert.deepStrictEqual(Protobuf.encodeJson(Messages.AlarmResponse, { alarms: [{ memberID: 1n, alarm: 1 }] }), {
      alarms: [{ memberID: "1", alarm: "NOSPACE" }]
    })
  })

  it("must have its bytes in Base64, as etcd requires it", () => {
    const keyOf = (text: string) => Protobuf.decodeJson(Messages.PutRequest, { key: text }).key
    for (const text of ["foo", "my_key_1", "foo bar1", "Zm9=v", "Zm9vYg"]) {
      assert.throws(() => keyOf(text), /key is not in Base64.*"Zm9v"/)
    }
    assert.deepStrictEqual([keyOf("a2V5"), keyOf("a2\nV5\n")], [new Uint8Array(key), new Uint8Array(key)])
    const compare = [{ key: "a2V5", target: "VALUE", value: "old" }]
    assert.throws(() => Protobuf.decodeJson(Messages.TxnRequest, { compare }), /value is not in Base64/)
  })

  it("has the chosen one of several fields, even if it is empty", () => {
    const responses = [{ response: { case: "responsePut", value: {} } }] as const
    assert.deepStrictEqual(Protobuf.encodeJson(Messages.TxnResponse, { responses }), {
      responses: [{ response_put: {} }]
    })
  })
})

it.effect("other work runs while a long list is encoded", () =>
  Effect.gen(function*() {
    let turns = 0
    yield* Effect.forkChild(Effect.forever(Effect.andThen(Effect.yieldNow, Effect.sync(() => turns++))))
    const kvs = Array.from({ length: 10_000 }, () => ({ key }))
    const encoded = yield* json.encodeLong(Messages.RangeResponse, { kvs, count: 5n }, "kvs")
    assert.deepStrictEqual(encoded, { kvs: kvs.map(() => ({ key: "a2V5" })), count: "5" })
    assert.isAbove(turns, 2)
    turns = 0
    yield* binary.encodeLong(Messages.RangeResponse, { kvs, count: 5n }, "kvs")
    assert.isAbove(turns, 2)
    turns = 0
    const { open } = streaming({
      kind: "serverStream",
      path: "/test",
      routes: [],
      request: Messages.RangeRequest,
      response: Messages.RangeResponse,
      long: "kvs",
      needs: undefined
    }, () => Stream.succeed({ kvs }))
    const [response = noBytes] = yield* Stream.runCollect(open(binary, Stream.empty, Object.create(null)))
    assert.lengthOf(Protobuf.decode(Messages.RangeResponse, response).kvs, kvs.length)
    assert.isAbove(turns, 2)
  }))
