import { assert, it } from "@effect/vitest"
import * as ShortBytes from "../../src/support/ShortBytes.ts"

const counting = (length: number) => Uint8Array.from({ length }, (_, i) => i)

it.each([
  { what: "a short array", bytes: counting(64), isView: false },
  { what: "a longer array", bytes: counting(65), isView: true },
  { what: "a short view", bytes: counting(100).subarray(10, 20), isView: true }
])("the end of $what is a view: $isView", ({ bytes, isView }) => {
  const end = ShortBytes.from(bytes, 3)
  assert.deepStrictEqual([...end], [...bytes].slice(3))
  assert.strictEqual(end.buffer === bytes.buffer, isView)
})
