import { assert, describe, it } from "@effect/vitest"
import { decodeKey, encodeValue, keysAfter, toEntry, toKeys } from "../../../../src/layers/kv/client/KeyRange.ts"
import type { Keys } from "../../../../src/layers/kv/full-path/Operations.ts"

const shown = ({ from, to }: Keys) =>
  [from, to].map((bytes) => bytes === undefined ? "-" : Buffer.from(bytes).toString("latin1"))

describe("keysOf", () => {
  it("converts each form of a range to bytes", () => {
    assert.deepStrictEqual(shown(toKeys("ab")), ["ab", "ac"])
    assert.deepStrictEqual(shown(toKeys({ prefix: "ab" })), ["ab", "ac"])
    assert.deepStrictEqual(shown(toKeys("")), ["", ""])
    assert.deepStrictEqual(shown(toKeys({ prefix: Uint8Array.of(97, 255, 255) })), ["a\xff\xff", "b"])
    assert.deepStrictEqual(shown(toKeys({ prefix: Uint8Array.of(255) })), ["\xff", ""])
    assert.deepStrictEqual(shown(toKeys({ key: "ab" })), ["ab", "-"])
    assert.deepStrictEqual(shown(toKeys({ from: "a", to: "c" })), ["a", "c"])
    assert.deepStrictEqual(shown(toKeys({ from: "a" })), ["a", ""])
  })

  it("leaves the bytes of the caller as they are", () => {
    const prefix = Buffer.from("ab")
    assert.deepStrictEqual(shown(toKeys({ prefix })), ["ab", "ac"])
    assert.strictEqual(prefix.toString(), "ab")
  })

  it("continues a range after a key", () => {
    assert.deepStrictEqual(shown(keysAfter(toKeys("ab"), "abc")), ["abc\0", "ac"])
    assert.deepStrictEqual(shown(keysAfter(toKeys("ab"), "a")), ["ab", "ac"])
    assert.deepStrictEqual(shown(keysAfter(toKeys(""), "a")), ["a\0", ""])
  })

  it("continues a range in descending order before a key", () => {
    const after = (range: Parameters<typeof toKeys>[0], key: string) => shown(keysAfter(toKeys(range), key, true))
    assert.deepStrictEqual(after("ab", "abc"), ["ab", "abc"])
    assert.deepStrictEqual(after("ab", "b"), ["ab", "ac"])
    assert.deepStrictEqual(after("", "b"), ["", "b"])
    assert.deepStrictEqual(after("ab", "aa"), ["aa", "aa"])
    assert.deepStrictEqual(after({ key: "ab" }, "b"), ["ab", "-"])
    assert.deepStrictEqual(after({ key: "ab" }, "ab"), ["ab", "ab"])
  })

  it("has no text for bytes that are not UTF-8", () => {
    assert.strictEqual(decodeKey(new TextEncoder().encode("é\ufeff")), "é\ufeff")
    assert.strictEqual(decodeKey(Uint8Array.of(255)), "")
  })
})

describe("an entry", () => {
  it("does not hold the message that it came in", () => {
    const message = new Uint8Array(1 << 16).fill(97)
    const item = { createRevision: 1, revision: 1, version: 1, lease: 0 }
    const entry = toEntry({ ...item, key: message.subarray(0, 2), value: message.subarray(2, 102) })
    assert.deepEqual([entry.key, entry.text()], ["aa", "a".repeat(100)])
    assert.deepEqual([entry.keyBytes.buffer.byteLength, entry.value.buffer.byteLength], [2, 100])
  })
})

it("encodeValue returns UTF-8, which later calls don't change", () => {
  const texts = ["", "ä", "👋", "x"].flatMap((end) => [0, 100, 2047, 2048].map((length) => "a".repeat(length) + end))
  assert.deepStrictEqual(texts.map(encodeValue).map(decodeKey), texts)
})
