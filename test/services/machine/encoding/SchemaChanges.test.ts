/**
 * Checks what `SchemaChanges` reports for each kind of schema change, and that SchemaBinary behaves
 * accordingly.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as SchemaChanges from "../../../../src/services/machine/encoding/SchemaChanges.ts"
import * as SchemaLayout from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"

type Any = Schema.Codec<unknown, unknown>

const { Int, String: Text, Struct, optionalKey } = Schema

class Person extends Schema.Class<Person>("Person")({ name: Text }) {}

interface Tree {
  readonly value: number
  readonly below: ReadonlyArray<Tree>
}
const treeOf = (value: Schema.Codec<number>): Schema.Codec<Tree> => {
  const tree: Schema.Codec<Tree> = Struct({ value, below: Schema.Array(Schema.suspend(() => tree)) })
  return tree
}

const Tagged = (...tags: ReadonlyArray<string>): Any =>
  Schema.Union(tags.map((tag) => Struct({ _tag: Schema.Literal(tag), value: Int })))

/**
 * The old schema, the new schema, a value of the old one, and the kind of change; "none" if the
 * value doesn't change.
 */
const changes: ReadonlyArray<readonly [string, Any, Any, unknown, keyof SchemaChanges.Changes | "none"]> = [
  ["the same schema, made again", Struct({ a: Int }), Struct({ a: Int }), { a: 1 }, "none"],
  ["fields in another order", Struct({ a: Int, b: Text }), Struct({ b: Text, a: Int }), { a: 1, b: "b" }, "none"],
  ["a new optional field", Struct({ a: Int }), Struct({ a: Int, b: optionalKey(Text) }), { a: 1 }, "none"],
  ["a field that became optional", Struct({ a: Int }), Struct({ a: optionalKey(Int) }), { a: 1 }, "none"],
  [
    "a field of whole numbers that became any numbers",
    Struct({ a: Int }),
    Struct({ a: Schema.Finite }),
    { a: 1 },
    "none"
  ],
  ["a new member of a union", Tagged("A"), Tagged("B", "A"), { _tag: "A", value: 1 }, "none"],
  ["members of a union in another order", Tagged("A", "B"), Tagged("B", "A"), { _tag: "B", value: 1 }, "none"],
  ["a new literal", Schema.Literals(["a", "b"]), Schema.Literals(["c", "b", "a"]), "a", "none"],
  ["literals that became any text", Schema.Literals(["a", "b"]), Text, "a", "none"],
  ["a removed check", Text.check(Schema.isMinLength(1)), Text, "a", "none"],
  ["a brand", Text, Text.pipe(Schema.brand("Name")), "a", "none"],
  [
    "a class that was renamed",
    Person,
    class Other extends Schema.Class<Other>("Other")({ name: Text }) {},
    new Person({ name: "a" }),
    "none"
  ],
  ["a schema that contains itself", treeOf(Int), treeOf(Int), { value: 1, below: [{ value: 2, below: [] }] }, "none"],

  ["text that became a number", Text, Schema.Finite, "A", "misread"],
  ["text that became a number, in a field", Struct({ a: Text }), Struct({ a: Schema.Finite }), { a: "A" }, "misread"],
  ["text that became nullable", Text, Schema.NullOr(Text), "a", "misread"],
  [
    "an array of whole numbers that became any numbers",
    Schema.Array(Int),
    Schema.Array(Schema.Finite),
    [1, 2],
    "misread"
  ],
  ["a struct that became a union", Struct({ value: Int }), Tagged("A", "B"), { value: 1 }, "misread"],
  ["a tuple with another element", Schema.Tuple([Int]), Schema.Tuple([Int, optionalKey(Text)]), [1], "misread"],
  ["elements of a tuple in another order", Schema.Tuple([Int, Text]), Schema.Tuple([Text, Int]), [1, "a"], "misread"],
  ["text that became a date", Text, Schema.Date, "12345678", "misread"],
  [
    "a map with other values",
    Schema.ReadonlyMap(Text, Text),
    Schema.ReadonlyMap(Text, Int),
    new Map([["a", "b"]]),
    "misread"
  ],
  [
    "another type deep in a schema that contains itself",
    treeOf(Int),
    treeOf(Schema.Finite),
    { value: 1, below: [] },
    "none"
  ],

  ["a removed field", Struct({ a: Int, b: Text }), Struct({ a: Int }), { a: 1, b: "b" }, "lost"],
  ["a renamed optional field", Struct({ a: optionalKey(Int) }), Struct({ b: optionalKey(Int) }), { a: 1 }, "lost"],
  ["a removed member of a union", Tagged("A", "B"), Tagged("A", "C"), { _tag: "B", value: 1 }, "lost"],
  ["a removed literal", Schema.Literals(["a", "b"]), Schema.Literals(["a"]), "b", "lost"],

  ["a new required field", Struct({ a: Int }), Struct({ a: Int, b: Text }), { a: 1 }, "refused"],
  ["a field that became required", Struct({ a: optionalKey(Int) }), Struct({ a: Int }), {}, "refused"],
  ["a new check", Text, Text.check(Schema.isMinLength(2)), "a", "refused"],
  ["a stricter check", Int.check(Schema.isGreaterThan(0)), Int.check(Schema.isGreaterThan(5)), 3, "refused"],
  ["a custom check", Text, Text.check(Schema.makeFilter((text: string) => text !== "a")), "a", "refused"],
  ["only whole numbers", Struct({ a: Schema.Finite }), Struct({ a: Int }), { a: 0.5 }, "refused"],
  ["a conversion that refuses some values", Text, Schema.FiniteFromString, "a", "refused"]
]

const readWith = (schema: Any, bytes: Uint8Array): unknown => {
  try {
    return codec(schema).decode(bytes)
  } catch {
    return "refused"
  }
}

describe("a change of a schema", () => {
  it.each(changes)("%s", (_, before, after, value, kind) => {
    const written = codec(before).encode(value)
    const found = SchemaChanges.between(SchemaLayout.describe(before), SchemaLayout.describe(after), "command")
    const read = readWith(after, written)
    if (kind === "none") {
      assert.deepStrictEqual(found, { lost: undefined, misread: undefined, refused: undefined })
      assert.deepStrictEqual(codec(after).encode(read), written)
      return
    }
    assert.isString(found[kind], JSON.stringify(found))
    // SchemaBinary refuses the bytes, or reads a different value.
    if (read !== "refused") assert.notDeepEqual([read, codec(after).encode(read)], [value, written])
  })

  it("names the cure for a second literal, but not for a renamed member", () => {
    const layoutOf = (tag: string, currency: Any) =>
      SchemaLayout.describe(Schema.Union([Schema.TaggedStruct(tag, { currency }), Schema.TaggedStruct("Close", {})]))
    const euro = Schema.Literal("EUR")
    const lostBy = (tag: string, currency: Any) =>
      SchemaChanges.between(layoutOf("Pay", euro), layoutOf(tag, currency), "command").lost ?? ""
    assert.include(lostBy("Pay", Schema.Literals(["EUR", "USD"])), "a second literal needs a new version")
    assert.match(lostBy("Book", euro), /no longer has the member \{.*\}$/)
  })

  it("is also found with a description that was stored as JSON", () => {
    for (const [, before, after] of changes) {
      const from = SchemaLayout.describe(before)
      const to = SchemaLayout.describe(after)
      const stored = Schema.decodeUnknownSync(SchemaLayout.SchemaLayout)(JSON.parse(JSON.stringify(from)))
      assert.deepStrictEqual(SchemaChanges.between(stored, to, "command"), SchemaChanges.between(from, to, "command"))
    }
  })
})
