/** Messages of gRPC that arrive in parts. */
import { assert, describe, it } from "@effect/vitest"
import { Buffer } from "node:buffer"
import { deflateSync, gzipSync } from "node:zlib"
import { codes, EtcdError } from "../../../../src/server/etcd/Errors.ts"
import { messageBytesMax } from "../../../../src/server/etcd/Limits.ts"
import { encode, Reader } from "../../../../src/server/etcd/protocol/GrpcMessages.ts"

const texts = ["", "a", "b".repeat(300), "", "c".repeat(5000)]
const sent = Buffer.concat(texts.map((text) => encode(Buffer.from(text))))

const compressed = (bytes: Buffer) => {
  const message = encode(bytes)
  message[0] = 1
  return message
}

describe("a reader of messages", () => {
  it("returns the same ones for parts of any length", () => {
    for (const length of [1, 2, 4, 5, 6, 7, 299, 306, sent.length]) {
      const reader = new Reader(undefined)
      const read: Array<Buffer> = []
      for (let at = 0; at < sent.length; at += length) {
        // Sockets reuse no memory, but the reader must not depend on that for what it still needs.
        const part = Buffer.from(sent.subarray(at, at + length))
        const messages = reader.read(part)
        if (messages instanceof EtcdError) throw messages
        read.push(...messages.map((message) => length < 300 ? message : Buffer.from(message)))
      }
      assert.deepStrictEqual(read.map(String), texts)
      assert.strictEqual(reader.length, 0)
    }
  })

  it("expands compressed messages, and says which compressions it knows", () => {
    const text = Buffer.from("text")
    const read = (encoding: string | undefined, bytes: Buffer) => {
      const messages = new Reader(encoding).read(compressed(bytes))
      return messages instanceof EtcdError ? messages.code : messages.map(String)
    }
    assert.deepStrictEqual(read("gzip", gzipSync(text)), ["text"])
    assert.deepStrictEqual(read("deflate", deflateSync(text)), ["text"])
    assert.strictEqual(read("gzip", text), codes.internal)
    for (const unknown of ["br", "constructor", "__proto__"]) {
      assert.strictEqual(read(unknown, text), codes.unimplemented)
    }
    assert.strictEqual(read("identity", text), codes.internal)
    assert.strictEqual(read(undefined, text), codes.internal)
    assert.strictEqual(read("gzip", gzipSync(Buffer.alloc(messageBytesMax + 1))), codes.resourceExhausted)
  })
})

describe("a message, which a watch or a waiting lock keeps", () => {
  it("holds neither the bytes around it nor a slab of Node's pool", () => {
    const text = Buffer.from("a".repeat(100))
    const bytes = Buffer.concat([encode(text), compressed(gzipSync(text)), encode(text)])
    const reader = new Reader("gzip")
    const messages = [reader.read(bytes.subarray(0, -1)), reader.read(bytes.subarray(-1))].flat() as Array<Buffer>
    assert.deepEqual(messages.map(String), [text, text, text].map(String))
    for (const { buffer } of messages) assert.isBelow(buffer.byteLength, 200)
  })
})
