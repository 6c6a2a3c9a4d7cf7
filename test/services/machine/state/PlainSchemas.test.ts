import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as StateEncoding from "../../../../src/services/machine/encoding/StateEncoding.ts"
import { latestEncodings } from "../../../../src/services/machine/state/LevelRules.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import { type AnySchema, generate } from "../generatedStates.ts"

const checksummed = (schema: AnySchema, state: unknown) =>
  Stream.mkUint8Array(StateContent.make(schema).writeSortedCopy(state, latestEncodings.hashedCopy))

const isAsCopy = Effect.fnUntraced(function*(schema: AnySchema, state: unknown) {
  const { decode, encode } = StateContent.make(schema)
  assert.deepStrictEqual(
    [...yield* checksummed(schema, state)],
    [...encode(decode(encode(state, latestEncodings.hashedCopy)), { ...StateEncoding.unordered, usesBlocks: true })]
  )
})

const counts = (length: number) => HashMap.fromIterable(Array.from({ length }, (_, i) => [`key ${i}`, i] as const))

describe("the checksum of a state", () => {
  it.effect("visits each value of a plain schema once", () =>
    Effect.gen(function*() {
      let visits = 0
      const Counted = Schema.Number.check(Schema.makeFilter(() => ++visits > 0))
      yield* checksummed(Schema.Struct({ all: Schema.HashMap(Schema.String, Counted) }), { all: counts(500) })
      assert.strictEqual(visits, 500)
    }))

  it.effect("is that of its copy, for generated schemas", () =>
    Effect.forEach(Array.from({ length: 50 }, () => generate(1)), ({ schema, value }) => isAsCopy(schema, value())))

  it.effect("is that of its copy if a key is stored under another hash", () =>
    Effect.forEach([1, 20], (size) => {
      const state = HashMap.modifyHash(counts(size), `key ${size === 1 ? 0 : size}`, 0, () => Option.some(7))
      return isAsCopy(Schema.HashMap(Schema.String, Schema.Int), state)
    }))

  it.effect("is that of its copy if the copies of its keys are equal", () =>
    isAsCopy(
      Schema.HashMap(Schema.Struct({ id: Schema.Int }), Schema.Int),
      HashMap.make([Equal.byReference({ id: 1 }), 1], [Equal.byReference({ id: 1 }), 2])
    ))
})
