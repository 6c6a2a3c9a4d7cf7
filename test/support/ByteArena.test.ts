/**
 * Tests copies that share memory but no content.
 */
import { assert, describe, it } from "@effect/vitest"
import * as ByteArena from "../../src/support/ByteArena.ts"

const filled = (length: number, with_: number): Uint8Array => new Uint8Array(length).fill(with_)

describe("a slab", () => {
  it("returns independent copies of any length", () => {
    const copy = ByteArena.make()
    const origins = [0, 1, 100, 4096, 4097, 70_000, 3, 4095, 65_536].flatMap((length, i) =>
      Array.from({ length: 20 }, (_, j) => filled(length, (i * 20 + j) % 256))
    )
    const copies = origins.map((origin) => copy(origin))
    const expected = origins.map((origin) => Uint8Array.from(origin))
    for (const origin of origins) origin.fill(0)
    assert.deepStrictEqual(copies, expected)
    for (const one of copies) one.fill(7)
    assert.isTrue(copies.every((one, i) => one.length === expected[i]?.length && one.every((byte) => byte === 7)))
  })

  it("puts short arrays side by side, so that a thousand of them need few buffers", () => {
    const copy = ByteArena.make()
    const buffers = new Set(Array.from({ length: 1000 }, () => copy(filled(100, 1)).buffer))
    assert.isAtMost(buffers.size, 2)
  })

  it("never stores a long array together with others", () => {
    const copy = ByteArena.make()
    assert.notStrictEqual(copy(filled(5000, 1)).buffer, copy(filled(10, 1)).buffer)
  })
})

describe("an arena with a prefix", () => {
  it("puts it before short and long copies, across slabs", () => {
    const copy = ByteArena.make(Uint8Array.of(255, 254))
    const lengths = [0, 1, 4095, ...Array<number>(20).fill(4094), 3]
    const originals = lengths.map((length, i) => new Uint8Array(length).fill(i))
    assert.deepStrictEqual(originals.map(copy), originals.map((bytes) => Uint8Array.of(255, 254, ...bytes)))
  })
})
