import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { describe, example, type Shape } from "../../../src/ui/dashboard/machines/Shapes.ts"

const shapeOf = (schema: Schema.Top): Shape => {
  const document = Schema.toJsonSchemaDocument(schema)
  return { ...document.schema, $defs: document.definitions } as Shape
}

class Short extends Schema.TaggedError<Short>()("Short", { total: Schema.Int }) {}
class Closed extends Schema.TaggedError<Closed>()("Closed", {}) {}

interface Tree {
  readonly parent: Tree | null
}
const Tree: Schema.Codec<Tree> = Schema.Struct({ parent: Schema.NullOr(Schema.suspend(() => Tree)) })
  .annotate({ identifier: "a/Tree 1%" })

const Order = Schema.Struct({ item: Schema.String, note: Schema.optionalKey(Schema.String), price: Schema.Number })

it.each<readonly [string, string, Schema.Codec<unknown, unknown>]>([
  ["{ item: string, note?: string, price: number }", `{"item":"","price":0}`, Order],
  [
    `{ _tag: "Short", total: integer } | { _tag: "Closed" }`,
    `{"_tag":"Short","total":0}`,
    Schema.Union([Short, Closed])
  ],
  [`"red" | "blue"`, `"red"`, Schema.Literals(["red", "blue"])],
  ["integer", "3", Schema.Int.check(Schema.isGreaterThan(2))],
  ["string", `"lamp"`, Schema.String.annotate({ examples: ["lamp"] })],
  ["decimal", `""`, Schema.String.annotate({ format: "decimal" })],
  ["Array<string | null>", "[]", Schema.Array(Schema.NullOr(Schema.String))],
  ["[boolean, ...Array<boolean>]", "[false]", Schema.NonEmptyArray(Schema.Boolean)],
  ["{ [key]: integer }", "{}", Schema.Record(Schema.String, Schema.Int)],
  ["{ parent: a/Tree 1% | null }", `{"parent":null}`, Tree],
  ["any", "null", Schema.Unknown]
])("describes %s, and gives an example that fits", (text, json, schema) => {
  assert.strictEqual(describe(shapeOf(schema)).join(" | "), text)
  assert.strictEqual(example(shapeOf(schema)), json)
  assert.doesNotThrow(() => Schema.decodeUnknownSync(Schema.toCodecJson(schema))(JSON.parse(json)))
})
