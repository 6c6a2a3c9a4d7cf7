/** The examples of RFC 7541, and headers that are invalid. */
import { assert, describe, it } from "@effect/vitest"
import { Buffer } from "node:buffer"
import * as Hpack from "../../../src/server/http2/Hpack.ts"
import * as Huffman from "../../../src/server/http2/Huffman.ts"

const bytes = (hex: string) => Buffer.from(hex.replaceAll(" ", ""), "hex")
const decode = (decoder: Hpack.Decoder, hex: string) => Object.fromEntries(decoder.decode(bytes(hex)))

describe("headers", () => {
  it("refer to earlier ones, with and without compression (C.3 and C.4)", () => {
    const requests = [
      ["8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d", "8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff"],
      ["8286 84be 5808 6e6f 2d63 6163 6865", "8286 84be 5886 a8eb 1064 9cbf"],
      [
        "8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65",
        "8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf"
      ]
    ]
    const common = { ":method": "GET", ":scheme": "http", ":path": "/", ":authority": "www.example.com" }
    for (const form of [0, 1]) {
      const decoder = new Hpack.Decoder()
      const [first = "", second = "", third = ""] = requests.map((request) => request[form])
      assert.deepStrictEqual(decode(decoder, first), common)
      assert.deepStrictEqual(decode(decoder, second), { ...common, "cache-control": "no-cache" })
      const last = { ...common, ":scheme": "https", ":path": "/index.html", "custom-key": "custom-value" }
      assert.deepStrictEqual(decode(decoder, third), last)
    }
  })

  it("are forgotten beyond the size of the table", () => {
    const decoder = new Hpack.Decoder()
    const add = (value: string) =>
      `40 01 61 ${Buffer.of(value.length).toString("hex")} ${Buffer.from(value).toString("hex")}`
    assert.deepStrictEqual(decode(decoder, add("b")), { a: "b" })
    assert.deepStrictEqual(decode(decoder, "be"), { a: "b" })
    assert.deepStrictEqual(decode(decoder, add("c")), { a: "c" })
    // Both at first, and only the last one in a table of 40 bytes.
    assert.deepStrictEqual(decode(decoder, "bf be"), { a: "b,c" })
    assert.deepStrictEqual(decode(decoder, "3f 09 be"), { a: "c" })
    assert.throws(() => decode(decoder, "bf"), Hpack.InvalidHeaders, "there is no header 63")
  })

  it("are refused if they are invalid or too long", () => {
    for (
      const [block, problem] of [
        ["80", "there is no header 0"],
        ["ff ffffffffff 0f", "a number is incomplete or too large"],
        ["ff", "a number is incomplete or too large"],
        ["40 05 61", "a text is incomplete or invalid"],
        ["82 20", "a new table size comes after a header"],
        ["3f e2 1f", "the table is too large"],
        [`40 01 61 7f a1 1e ${"62".repeat(4000)} ${"be".repeat(17)}`, "the headers have more than 65536 bytes"]
      ] as const
    ) {
      assert.throws(() => new Hpack.Decoder().decode(bytes(block)), Hpack.InvalidHeaders, problem)
    }
  })

  it("are encoded in a form that a decoder reads", () => {
    const headers = { ":status": "200", "grpc-message": "a".repeat(20_000), empty: "" }
    assert.deepStrictEqual(Object.fromEntries(new Hpack.Decoder().decode(Hpack.encode(headers))), headers)
  })
})

describe("compressed texts", () => {
  it("have codes of 5 to 30 bits", () => {
    for (
      const [code = "", text] of [
        ["07", "0"],
        ["1f", "a"],
        ["57", "%"],
        ["ffc7", "\0"],
        ["fffe1f", "\\"],
        ["fffffff3", "\n"],
        ["fffffbbf", "\u00ff"]
      ]
    ) {
      assert.strictEqual(Huffman.decode(bytes(code)), text)
    }
  })

  it("end with fewer than eight ones", () => {
    assert.strictEqual(Huffman.decode(bytes("")), "")
    assert.strictEqual(Huffman.decode(bytes("1f ff")), undefined)
    assert.strictEqual(Huffman.decode(bytes("18")), undefined)
    assert.strictEqual(Huffman.decode(bytes("ffff ffff")), undefined)
  })
})
