import { assert, describe, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Path from "node:path"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import { Times, withTimes } from "../../../fixtures/precise.ts"
import { clientOf, start } from "../../../layers/soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../../../layers/storageDirectory.ts"
import type { AnySchema } from "../generatedStates.ts"

const Seconds = Schema.DateTimeUtcFromHttpDate
const at = DateTime.makeUnsafe(1234)
const { decode, encode } = StateContent.make(Seconds)

class Visit extends Schema.Class<Visit>("Visit")({ at: Seconds }) {}

const places: ReadonlyArray<readonly [string, AnySchema, unknown]> = [
  ["a union", Schema.NullOr(Seconds), at],
  ["a class", Visit, new Visit({ at })],
  ["a check", Schema.Array(Seconds).check(Schema.isMinLength(1)), [at]],
  ["a default", Schema.Struct({ at: Seconds.pipe(Schema.withDecodingDefaultKey(Effect.succeed(""))) }), { at }],
  ["Unknown", Schema.Unknown, Option.some(1n)]
]

describe("precise values", () => {
  it.effect.each(places)("survive and fit within %s", ([, schema, value]) =>
    Effect.gen(function*() {
      const { read, write } = StateContent.make(schema)
      const fits: StateContent.Observer = (found) => Effect.sync(() => assert.isUndefined(found))
      for (const form of ["Precise", "Audited"] as const) {
        assert.isTrue(Equal.equals(yield* read(write(value, form, fits), fits), value))
      }
      yield* read(write(value, "Lenient", fits))
    }))

  it("change neither hashes nor the bytes of other values", () => {
    const rounded = decode(encode(at, "Marked"))
    assert.strictEqual(rounded.epochMilliseconds, 1000)
    assert.deepStrictEqual(encode(at, "Lenient"), encode(rounded, "Exact"))
    assert.deepStrictEqual(encode(rounded, "Precise"), encode(rounded, "Marked"))
  })

  it("leave the JSON of a subclass as it is", () => {
    class Tags extends Set<string> {
      readonly owner = "a"
    }
    const untyped = StateContent.make(Schema.Unknown)
    assert.deepStrictEqual(untyped.decode(untyped.encode(new Tags(), "Precise")), { owner: "a" })
  })

  it("give another schema the encoded form", () => {
    assert.strictEqual(StateContent.make(Schema.String).decode(encode(at, "Precise")), "Thu, 01 Jan 1970 00:00:01 GMT")
  })

  it.effect("warn of a class that no snapshot keeps", () =>
    Effect.gen(function*() {
      const lines: Array<string> = []
      yield* Stream.runDrain(StateContent.make(Schema.Unknown).write(new TypeError("a"), "Precise")).pipe(
        Effect.provide(Logger.layer([Logger.map(Logger.formatJson, (line) => lines.push(line))]))
      )
      assert.include(lines.join(), "class TypeError")
    }))

  it.live("are read from precise-5", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(import.meta.dirname, "../../../fixtures/precise-5")))
      const server = yield* Effect.acquireRelease(start(directory, withTimes), ({ stop }) => stop)
      assert.deepStrictEqual(yield* Times.on(yield* clientOf(() => server), "times").read(), [1234])
    }).pipe(Effect.scoped, quietly))
})
