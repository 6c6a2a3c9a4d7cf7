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
