import { assert, describe, it } from "@effect/vitest"
import { ChunkBuffer } from "../../../src/layers/wire/ChunkBuffer.ts"
import { randomBelow } from "../../domain/Given.ts"

describe("chunks of bytes", () => {
  it("are returned as one array, whatever their sizes", () => {
    for (let seed = 1; seed <= 100; seed++) {
      const below = randomBelow(seed)
      const all = Uint8Array.from({ length: 40_000 }, (_, i) => i * 7 + (i >> 8))
      const chunks = new ChunkBuffer()
      let end = 0
      while (end < 30_000) {
        const size = below(below(2) === 0 ? 10 : 6000)
        const chunk = all.subarray(end, end + size)
        chunks.push(below(2) === 0 ? chunk : Uint8Array.from(chunk))
        end += size
      }
      assert.strictEqual(chunks.length, end)
      assert.isTrue(Buffer.from(all.subarray(0, end)).equals(chunks.take()))
      assert.strictEqual(chunks.length, 0)
      assert.strictEqual(chunks.take().length, 0)
    }
  })

  it("don't stay in memory if they are small", () => {
    const chunks = new ChunkBuffer()
    const chunk = new Uint8Array(1)
    for (let i = 0; i < 1000; i++) {
      chunk[0] = i
      chunks.push(chunk)
    }
    assert.deepStrictEqual([...chunks.take()], Array.from({ length: 1000 }, (_, i) => i % 256))
  })

  it("keep no larger buffer in memory", () => {
    const buffer = new Uint8Array(64 << 10)
    const chunks = new ChunkBuffer()
    chunks.push(buffer.subarray(0, 20_000))
    assert.isBelow(chunks.take().buffer.byteLength, 20_001)
  })

  it("are not copied if they are large", () => {
    const chunk = new Uint8Array(64 << 10)
    const chunks = new ChunkBuffer()
    chunks.push(chunk)
    assert.strictEqual(chunks.take(), chunk)
  })
})
