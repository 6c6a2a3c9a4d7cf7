import { assert, describe, it } from "@effect/vitest"
import { reusedMemory } from "../../src/layers/wire/Buffers.ts"
import { concat } from "../../src/support/Bytes.ts"
import { ChunkReader } from "../../src/support/ChunkReader.ts"

const all = Uint8Array.from({ length: 20 }, (_, i) => i)

const fresh = (length: number): Uint8Array => new Uint8Array(length)

const readerOf = (size: number, allocate = fresh): ChunkReader => {
  const reader = new ChunkReader(allocate)
  for (let at = 0; at < all.length; at += size) {
    reader.push(new Uint8Array())
    reader.push(all.subarray(at, at + size))
  }
  return reader
}

describe("a chunk reader", () => {
  it.each([1, 3, 7, 20])("returns the same bytes from chunks of %i, and fewer at the end", (size) => {
    for (const allocate of [fresh, reusedMemory()]) {
      const reader = readerOf(size, allocate)
      for (let at = 0; at < all.length; at += 6) {
        assert.deepStrictEqual([...reader.peek(8)], [...all.subarray(at, at + 8)])
        assert.deepStrictEqual([...reader.take(6)], [...all.subarray(at, at + 6)])
        assert.deepStrictEqual(concat(reader.unread), all.subarray(at + 6))
      }
      assert.deepStrictEqual([reader.left, reader.at(1)], [0, undefined])
    }
  })

  it("copies only the bytes that span chunks", () => {
    const reader = readerOf(7)
    assert.deepStrictEqual([5, 5, 4, 2].map((n) => reader.take(n).buffer === all.buffer), [true, false, true, true])
    assert.strictEqual(reader.contiguous, 4)
  })
})
