import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"

describe("a reply", () => {
  it.effect("is decoded from all bytes of its value, whatever its length", () =>
    Effect.gen(function*() {
      const decode = (bytes: Uint8Array) => Array.from(bytes)
      for (const length of [0, 1, 62, 63, 64, 65, 1000]) {
        const value = Uint8Array.from({ length }, (_, i) => i)
        assert.deepStrictEqual(yield* Reply.read(Reply.success(value), { decode }), Array.from(value))
      }
    }))
})
