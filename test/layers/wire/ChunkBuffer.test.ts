import { assert, describe, it } from "@effect/vitest"
import { Pieces } from "../../../src/layers/wire/ChunkBuffer.ts"
import { randomBelow } from "../../domain/Given.ts"

describe("pieces of bytes", () => {
  it("are returned as one array, whatever their sizes", () => {
    for (let seed = 1; seed <= 100; seed++) {
      const below = randomBelow(seed)
      const all = Uint8Array.from({ length: 40_000 }, (_, i) => i * 7 + (i >> 8))
      const pieces = new Pieces()
      let end = 0
      while (end < 30_000) {
        const size = below(below(2) === 0 ? 10 : 6000)
        const piece = all.subarray(end, end + size)
        pieces.push(below(2) === 0 ? piece : Uint8Array.from(piece))
        end += size
      }
      assert.strictEqual(pieces.length, end)
      assert.isTrue(Buffer.from(all.subarray(0, end)).equals(pieces.take()))
      assert.strictEqual(pieces.length, 0)
      assert.strictEqual(pieces.take().length, 0)
    }
  })

  it("don't stay in memory if they are small", () => {
    const pieces = new Pieces()
    const piece = new Uint8Array(1)
    for (let i = 0; i < 1000; i++) {
      piece[0] = i
      pieces.push(piece)
    }
    assert.deepStrictEqual([...pieces.take()], Array.from({ length: 1000 }, (_, i) => i % 256))
  })

  it("keep no larger buffer in memory", () => {
    const buffer = new Uint8Array(64 << 10)
    const pieces = new Pieces()
    pieces.push(buffer.subarray(0, 20_000))
    assert.isBelow(pieces.take().buffer.byteLength, 20_001)
  })

  it("are not copied if they are large", () => {
    const piece = new Uint8Array(64 << 10)
    const pieces = new Pieces()
    pieces.push(piece)
    assert.strictEqual(pieces.take(), piece)
  })
})
