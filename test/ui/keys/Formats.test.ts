import { assert, describe, it } from "@effect/vitest"
import * as Formats from "../../../src/ui/dashboard/keys/Formats.ts"

const bytes = (text: string) => new TextEncoder().encode(text)
const formatsOf = (value: Uint8Array) => Formats.formatsOf(Formats.decode(value))

describe("Formats", () => {
  it("chooses a format by the content", () => {
    assert.deepStrictEqual(formatsOf(bytes("hello\r\n\tworld")), ["text", "hex"])
    assert.deepStrictEqual(formatsOf(bytes("")), ["text", "hex"])
    assert.deepStrictEqual(formatsOf(bytes(" {\"a\":1}")), ["json", "text", "hex"])
    assert.deepStrictEqual(formatsOf(bytes("\uFEFF[1]")), ["json", "text", "hex"])
    assert.deepStrictEqual(formatsOf(bytes("{a}")), ["text", "hex"])
    assert.deepStrictEqual(formatsOf(bytes("12")), ["text", "hex"])
    assert.deepStrictEqual(formatsOf(Uint8Array.of(0, 1, 2)), ["hex", "text"])
    assert.deepStrictEqual(formatsOf(Uint8Array.of(0xC3)), ["hex"])
  })

  it("does not parse long JSON", () => {
    assert.deepStrictEqual(formatsOf(bytes(`["${"a".repeat(Formats.jsonBytesMax)}"]`)), ["text", "hex"])
  })

  it("indents JSON like JSON.stringify", () => {
    const value = { a: [1, { b: "x,{}[]:\\\"" }], c: {}, d: [], e: [[]], f: null, g: "" }
    assert.strictEqual(Formats.indentJson(JSON.stringify(value)), JSON.stringify(value, null, 2))
    assert.strictEqual(Formats.indentJson(JSON.stringify(value, null, 7)), JSON.stringify(value, null, 2))
  })

  it("keeps long numbers, the order of properties, and repeated ones", () => {
    assert.strictEqual(
      Formats.indentJson("{\"b\":12345678901234567890,\"1\":1.0,\"b\":2}"),
      "{\n  \"b\": 12345678901234567890,\n  \"1\": 1.0,\n  \"b\": 2\n}"
    )
  })

  it("shows bytes as hex and ASCII", () => {
    const rows = Formats.hexRows(bytes("0123456789abcdef\n!")).split("\n")
    assert.deepStrictEqual(rows, [
      "000000  30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66  0123456789abcdef",
      `000010  0a 21${" ".repeat(44)}.!`
    ])
  })

  it("reads hex as it was written", () => {
    const value = Uint8Array.from({ length: 40 }, (_, i) => i * 7)
    assert.deepStrictEqual(Formats.ofHex(Formats.toHex(value)), value)
    assert.deepStrictEqual(Formats.ofHex(""), new Uint8Array())
    assert.isUndefined(Formats.ofHex("0"))
    assert.isUndefined(Formats.ofHex("0g"))
  })
})
