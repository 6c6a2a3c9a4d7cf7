import { assert, describe, it } from "@effect/vitest"
import { Buffer } from "node:buffer"
import { Duplex } from "node:stream"
import { FrameWriter } from "../../../src/layers/client-protocol/FrameSocket.ts"

describe("a frame that waits for a slow reader", () => {
  it("holds no slab of Node's pool", async () => {
    const stream = new Duplex({ write: () => {} })
    stream.write("unread")
    const written = new Promise<Buffer>((resolve) => Object.assign(stream, { write: resolve }))
    new FrameWriter(stream).write(Buffer.from("a".repeat(100)))
    assert.strictEqual((await written).buffer.byteLength, 100)
  })
})

describe("a long frame", () => {
  it("leaves at once, behind the short ones that wait", async () => {
    const sizes: Array<number> = []
    const writer = new FrameWriter(new Duplex({ write: (chunk, _, done) => done(void sizes.push(chunk.length)) }))
    for (const size of [1, 20_000, 2, 3]) writer.write(Buffer.alloc(size))
    assert.deepStrictEqual(sizes, [20_001])
    await new Promise((resolve) => process.nextTick(resolve))
    assert.deepStrictEqual(sizes, [20_001, 5])
  })
})
