import { assert, describe, expect, it } from "@effect/vitest"
import * as Mac from "effect/crypto/Mac"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Graph from "effect/Graph"
import * as Headers from "effect/http/Headers"
import * as Schema from "effect/Schema"
import * as StateEncoding from "../../../../src/services/machine/encoding/StateEncoding.ts"
import { beforePreciseValues } from "../../../../src/services/machine/legacy/EarlierEncodings.ts"
import { latestEncodings } from "../../../../src/services/machine/state/LevelRules.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { type AnySchema, observed } from "../generatedStates.ts"
import { constructed, exact, keys, lossy, refused, schemaOf, special, tools } from "./builtInSchemas.ts"
import { valuesOf } from "./builtInValues.ts"

const seed = 1

/** Adds the contents that `observed` does not see. */
const contentOf = (value: unknown): unknown => {
  if (DateTime.isTimeZone(value)) return value._tag === "Named" ? value.id : value.offset
  if (DateTime.isDateTime(value) && DateTime.isZoned(value)) return [value.epochMilliseconds, contentOf(value.zone)]
  if (Headers.isHeaders(value)) return Object.entries(value)
  if (Graph.isGraph(value)) return observed([...Graph.nodes(value), ...Graph.edges(value)])
  return value instanceof RegExp || value instanceof URLSearchParams ? String(value) : observed(value)
}

/** Returns each value with its copy from a snapshot. Servers also hash such a copy. */
const restored = (
  schema: AnySchema,
  form: StateEncoding.Encoding = beforePreciseValues.snapshot
): ReadonlyArray<readonly [unknown, unknown]> => {
  const { decode, encode } = StateContent.make(schema)
  const values = valuesOf(schema, seed)
  assert.isNotEmpty(values)
  return values.map((value) => {
    const copy = decode(encode(value, form))
    assert.isNotEmpty(encode(copy, StateEncoding.unordered))
    return [value, copy]
  })
}

describe("Effect's built-in schemas", () => {
  it("are all known", () => {
    const known = new Set([exact, lossy, refused, special, tools, keys, Object.keys(constructed)].flat())
    const isCheckOrParser = (name: string): boolean => /^(is[A-Z]|makeIs|decode|encode)/.test(name)
    const names = Object.keys(Schema).map((name) => name.replace(/KeyFrom(Bytes|Format)$/, "Key"))
    assert.deepStrictEqual(names.filter((name) => !known.has(name) && !isCheckOrParser(name)), [])
  })

  it.each([...exact, ...Object.keys(constructed).filter((name) => !lossy.includes(name))])(
    "keep %s exactly",
    (name) => {
      for (const [value, copy] of restored(schemaOf(name))) expect(contentOf(copy)).toStrictEqual(contentOf(value))
    }
  )

  it.each(lossy)("restore a valid value of %s", (name) => {
    for (const [, copy] of restored(schemaOf(name))) assert.isTrue(Schema.is(schemaOf(name))(copy))
  })

  const inexact = new Set(["ErrorInstance", "JsonFromUrlParamsField", "UnknownFromJsonString"])

  it.each([...exact, ...lossy, ...Object.keys(constructed)].filter((name) => !inexact.has(name)))(
    "keep %s precisely",
    (name) => {
      for (const [value, copy] of restored(schemaOf(name), latestEncodings.snapshot)) {
        if (value instanceof Error) continue
        expect(contentOf(copy)).toStrictEqual(contentOf(value))
      }
    }
  )

  it.each(refused)("refuse %s before any command", (name) => {
    assert.throws(() => StateContent.make(schemaOf(name)), /has no toCodecJson|not uniquely identifiable/)
  })

  it.effect("never put a secret key into a snapshot", () =>
    Effect.gen(function*() {
      const key = yield* Mac.key(Mac.hmacSha256, new Uint8Array(32))
      assert.throws(
        () => StateContent.make(Schema.MacKey(Mac.hmacSha256)).encode(key, beforePreciseValues.snapshot),
        "no snapshot can hold"
      )
    }))

  it.effect("refuse a command with a file or a key, so that no state gets it", () =>
    Effect.gen(function*() {
      const file = new File(["a"], "a")
      const form = new FormData()
      form.append("a", file)
      const key = yield* Mac.key(Mac.hmacSha256, new Uint8Array(32))
      const values: ReadonlyArray<readonly [AnySchema, unknown]> = [
        [Schema.File, file],
        [Schema.FormData, form],
        [Schema.MacKey(Mac.hmacSha256), key]
      ]
      const unreachable = () => Effect.die("the command was sent")
      for (const [command, value] of values) {
        const machine = StateMachine.reducer({ command, state: Schema.Int, initial: 0, apply: (count) => count + 1 })
        const error = yield* Effect.flip(machine.on({ propose: unreachable, read: unreachable }).propose(value))
        assert.strictEqual(error._tag, "Malformed")
      }
    }))

  it("name a file as the reason for a failed snapshot", () => {
    const file = new File(["a"], "a")
    const form = new FormData()
    form.append("a", file)
    assert.throws(
      () => StateContent.make(Schema.File).encode(file, beforePreciseValues.snapshot),
      "this object of the class File"
    )
    assert.throws(
      () => StateContent.make(Schema.FormData).encode(form, beforePreciseValues.snapshot),
      "this object of the class FormData"
    )
  })
})
