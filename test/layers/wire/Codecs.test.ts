import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import { Codecs, Configuration } from "titan-raft"
import { everyEntry, everyMessage, heartbeat, jointConfiguration } from "../../../src/testing/contracts/Samples.ts"
import { idOf, sent, streamOf } from "../../contracts/sentSnapshots.ts"

const reasonOf = (result: Result.Result<unknown, Codecs.DecodeError>) =>
  Result.isFailure(result) ? result.failure.reason : undefined

const testCodec = <A>(name: string, { decode, encode }: Codecs.Codec<A>, values: ReadonlyArray<A>) =>
  describe(name, () => {
    it("decodes what it has encoded into a buffer of its own", () => {
      for (const value of values) {
        const bytes = encode(value)
        assert.strictEqual(bytes.buffer.byteLength, bytes.length)
        assert.deepStrictEqual(Result.getOrThrow(decode(Buffer.from(bytes))), value)
      }
    })

    it("refuses incomplete bytes and later versions, and never throws", () => {
      for (const bytes of values.map(encode)) {
        assert.strictEqual(reasonOf(decode(bytes.with(0, 2))), "Unsupported")
        for (const [at, byte] of bytes.entries()) {
          assert.strictEqual(reasonOf(decode(bytes.subarray(0, at))), "Corrupt")
          decode(bytes.with(at, ~byte))
        }
      }
    })
  })

testCodec("message", Codecs.message, everyMessage)
testCodec("entry", Codecs.entry, everyEntry)
testCodec("configuration", Codecs.configuration, [jointConfiguration, Configuration.unknown])

it("version 1 stays readable", () => {
  const fromHex = (text: string) => Buffer.from(text.replaceAll(" ", ""), "hex")
  const entry = Codecs.entry.decode(fromHex("01 000000000009 00000001 01 000000000002 00000001 07"))
  assert.deepStrictEqual(Result.getOrThrow(entry), {
    term: 2,
    index: 9,
    payload: { _tag: "Command", bytes: Uint8Array.of(7) }
  })
  const message = "01 01 4008000000000000 4000000000000000 4022000000000000 401c000000000000 3ff0000000000000 00000000"
  assert.deepStrictEqual(Result.getOrThrow(Codecs.message.decode(fromHex(message))), heartbeat(1))
  const configuration = Codecs.configuration.decode(Buffer.from(`\u0001{"voters":["n1"],"learners":[]}`))
  assert.deepStrictEqual(Result.getOrThrow(configuration), Configuration.ofVoters(["n1"]))
})

it.effect("a snapshot has the format of Titan's own storages", () =>
  Effect.gen(function*() {
    const { bytes, snapshot } = sent(idOf(2, 9), "state")
    const pieces = Codecs.encodeSnapshot({ clusterId: "c1", nodeId: "n2" }, snapshot, streamOf("st", "", "ate"))
    assert.deepStrictEqual(Buffer.concat(yield* Stream.runCollect(pieces)), bytes)
    assert.deepStrictEqual(Result.getOrThrow(Codecs.decodeSnapshot(bytes)), { snapshot, content: Buffer.from("state") })
    assert.strictEqual(reasonOf(Codecs.decodeSnapshot(bytes.subarray(0, -1))), "Corrupt")
  }))
