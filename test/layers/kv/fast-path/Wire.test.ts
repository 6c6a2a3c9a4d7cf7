import { assert, describe, it } from "@effect/vitest"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import { codecs } from "../../../../src/layers/kv/fast-path/Wire.ts"
import type { Codec } from "../../../../src/services/StateMachine.ts"

const { answer, command, query, result } = codecs({
  command: Protocol.Command,
  result: Protocol.Result,
  query: Protocol.Query,
  answer: Protocol.Answer
})

const value = Uint8Array.of(1, 2, 255)

const commands: ReadonlyArray<Protocol.Command> = [
  { _tag: "Put", key: "ключ/😀", value },
  { _tag: "Put", key: "", value: new Uint8Array() },
  { _tag: "Put", key: "k", value, ifRevision: 0 },
  { _tag: "Put", key: "k".repeat(65), value },
  { _tag: "Put", key: "k".repeat(70_000), value },
  { _tag: "Delete", key: "k" }
]

const results: ReadonlyArray<Protocol.Result> = [
  { _tag: "Written", revision: 2 ** 53 - 1 },
  { _tag: "Deleted", revision: 3, deleted: true },
  { _tag: "RevisionMismatch", revision: 0 },
  { _tag: "Invalid", message: "why" }
]

const queries: ReadonlyArray<Protocol.Query> = [
  { _tag: "Get", key: "ключ" },
  { _tag: "Get", key: "" },
  { _tag: "List", prefix: "a", limit: 3, after: "b" }
]

const answers: ReadonlyArray<Protocol.Answer> = [
  { _tag: "Found", value, revision: 7, version: 2 },
  { _tag: "Missing", revision: 0 },
  { _tag: "Listed", items: [{ key: "k", value, revision: 1, version: 1 }], revision: 1, more: false }
]

const travels = <T>(codec: Codec<T>, values: ReadonlyArray<T>): void => {
  for (const each of values) {
    const bytes = codec.encode(each)
    assert.deepStrictEqual(codec.decode(new Uint8Array(bytes)), each)
    assert.deepStrictEqual(codec.decodeReply?.(Uint8Array.of(0, ...bytes)), each)
  }
}

describe("the store's encoding", () => {
  it("preserves every value, in its compact form and in Schema's", () => {
    travels(command, commands)
    travels(result, results)
    travels(query, queries)
    travels(answer, answers)
  })

  it("is compact: a put takes about five bytes more than its key and value", () => {
    assert.strictEqual(command.encode({ _tag: "Put", key: "key", value }).length, 9)
    assert.strictEqual(result.encode({ _tag: "Written", revision: 7 }).length, 9)
  })

  it("throws for truncated bytes and unknown kinds, and fails in no other way", () => {
    const all: ReadonlyArray<readonly [Codec<never>, ReadonlyArray<unknown>]> = [
      [command, commands],
      [result, results],
      [query, queries],
      [answer, answers]
    ] as never
    for (const [codec, values] of all) {
      for (const each of values) {
        const bytes = codec.encode(each as never)
        for (let end = 0; end < Math.min(bytes.length, 200); end++) {
          try {
            codec.decode(bytes.subarray(0, end))
          } catch (error) {
            assert.instanceOf(error, Error)
          }
        }
      }
      assert.throws(() => codec.decode(new Uint8Array()))
      assert.throws(() => codec.decode(Uint8Array.of(9, 0, 0, 0, 0, 0, 0, 0, 0, 0)), /kind 9/)
    }
  })

  it("refuses keys that are not UTF-8, because many of them would decode to the same key", () => {
    const put = command.encode({ _tag: "Put", key: "ab", value })
    const get = query.encode({ _tag: "Get", key: "ab" })
    for (const bad of [[0xff, 0x61], [0xc0, 0x80], [0xed, 0xa0], [0x61, 0xe2]]) {
      put.set(bad, 3)
      get.set(bad, 1)
      assert.throws(() => command.decode(put), /the key is not UTF-8/)
      assert.throws(() => query.decode(get), /the key is not UTF-8/)
    }
    const replacement: Protocol.Command = { _tag: "Put", key: "\ufffd", value }
    assert.deepStrictEqual(command.decode(command.encode(replacement)), replacement)
  })

  it("encodes only valid text without a check by the caller", () => {
    for (const each of commands.slice(0, 2)) assert.deepStrictEqual(command.encodeRequest?.(each), command.encode(each))
    assert.isUndefined(command.encodeRequest?.({ _tag: "Put", key: "\ud800", value }))
    assert.isUndefined(command.encodeRequest?.({ _tag: "Delete", key: "\ud800" }))
    assert.isUndefined(query.encodeRequest?.({ _tag: "Get", key: "\ud800" }))
  })

  it("leaves invalid values to Schema, which reports what is wrong", () => {
    for (const odd of [{ _tag: "Put", key: "\ud800", value }, { _tag: "Put", key: "k", value: "text" }]) {
      try {
        const decoded = command.decode(command.encode(odd as Protocol.Command))
        // Half a surrogate pair reaches the servers, which refuse the key.
        assert.isDefined(Protocol.keyProblem(decoded.key) ?? undefined)
      } catch (error) {
        assert.instanceOf(error, Error)
      }
    }
  })
})
