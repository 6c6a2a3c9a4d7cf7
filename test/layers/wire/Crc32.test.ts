import { assert, it } from "@effect/vitest"
import { crc32 } from "node:zlib"
import { joining } from "../../../src/layers/wire/Crc32.ts"

it.each([0, 1, 7, 4096, 262_153])("joins and splits two CRCs, if the second covers %i bytes", (length) => {
  const first = Buffer.from("the first")
  const second = Buffer.alloc(length, "the second")
  const both = crc32(Buffer.concat([first, second]))
  assert.strictEqual(joining(length)(crc32(first), crc32(second)), both)
  assert.strictEqual(joining(length)(crc32(first), both), crc32(second))
})
