import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"

const Notes = Schema.Struct({
  titles: Schema.ReadonlyMap(Schema.String, Schema.Uint8Array),
  last: Schema.optionalKey(Schema.String)
})
const content = StateContent.make(Notes)

const throughSnapshot = (state: typeof Notes.Type) => content.read(content.write(state))

describe("the state in a snapshot", () => {
  it.effect("keeps text that was cut in the middle of a character, also in keys", () =>
    Effect.gen(function*() {
      const state = { titles: new Map([["👍".slice(0, 1), Uint8Array.of(1, 2)]]), last: "👍".slice(1) }
      assert.deepStrictEqual(yield* throughSnapshot(state), state)
    }))

  it.effect("has the format of earlier versions if its text is valid", () =>
    Effect.gen(function*() {
      const state = { titles: new Map([["👍 \ufffd", Uint8Array.of(1)]]) }
      assert.deepStrictEqual(content.encode(state), codec(Notes).encode(state))
      assert.deepStrictEqual(yield* throughSnapshot(state), state)
    }))
})

interface Link {
  readonly value: number
  readonly next: Link | null
}

const Chain: Schema.Codec<Link | null> = Schema.NullOr(
  Schema.Struct({ value: Schema.Int, next: Schema.suspend(() => Chain) })
)

const chainOf = (length: number): Link | null =>
  Array.from({ length }).reduce((next: Link | null, _, value) => ({ value, next }), null)

const lengthOf = (chain: unknown): number => {
  let length = 0
  for (let link = chain; link !== null; link = Object(link).next) length++
  return length
}

describe("a deep state in a snapshot", () => {
  const chains = StateContent.make(Chain)

  it("can be read again, although SchemaBinary reads only 512 levels", () => {
    assert.deepStrictEqual(chains.encode(chainOf(100)), codec(Chain).encode(chainOf(100)))
    for (const length of [255, 256, 300, 1000]) {
      assert.strictEqual(lengthOf(chains.decode(chains.encode(chainOf(length)))), length)
    }
  })

  it("is not written if a server might be unable to read it", () => {
    for (const length of [1001, 20_000]) {
      assert.throws(() => chains.encode(chainOf(length)), "the state has more than 1000 levels")
    }
  })

  it("has any depth if its schema is Json", () => {
    const anything = StateContent.make<unknown>(Schema.Json as Schema.Codec<unknown>)
    assert.strictEqual(lengthOf(anything.decode(anything.encode(chainOf(20_000)))), 20_000)
  })
})
