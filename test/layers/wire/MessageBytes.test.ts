import { assert, describe, it } from "@effect/vitest"
import { Input, Output } from "../../../src/layers/wire/MessageBytes.ts"

describe("a long message", () => {
  it("stays in the memory in which it was written, which no later message uses", () => {
    const [first, second] = [1, 2].map((byte) => {
      const out = new Output()
      out.bytes(new Uint8Array(256 << 10).fill(byte))
      return out.done()
    }) as [Uint8Array, Uint8Array]
    assert.strictEqual(first.buffer.byteLength - first.length, 4096)
    assert.isTrue(new Input(first, 0).bytes().every((byte) => byte === 1))
    assert.isTrue(new Input(second, 0).bytes().every((byte) => byte === 2))
  })
})
