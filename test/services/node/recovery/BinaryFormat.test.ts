import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { effectCodec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import * as BinaryFormat from "../../../../src/services/node/recovery/BinaryFormat.ts"

it.effect("an Effect that writes other bytes is refused by its version, even if it reads them back", () =>
  Effect.gen(function*() {
    yield* BinaryFormat.check()
    const { message } = yield* Effect.flip(BinaryFormat.check((schema) => {
      const { decode, encode } = effectCodec(schema)
      return { encode: (value) => encode(value).toReversed(), decode: (bytes) => decode(bytes.toReversed()) }
    }))
    assert.match(message, /^Effect 4\.\d+\.\d+ has another binary format/)
  }))
