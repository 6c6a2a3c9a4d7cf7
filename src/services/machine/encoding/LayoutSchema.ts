/**
 * Builds a schema from a layout (`SchemaLayout.ts`), so that a program can look into bytes that
 * another program has written. The schema has no checks or transformations, and collections such
 * as a `HashMap` are arrays.
 */
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as Schema from "effect/Schema"
import type { Width } from "./FixedWidths.ts"
import type { Node, SchemaLayout } from "./SchemaLayout.ts"

type Any = Schema.Codec<unknown, unknown>

const leafOf = (type: string): Any | undefined =>
  new Map<string, Any>([
    ["text", Schema.String],
    ["number", Schema.Number],
    ["whole number", Schema.Int],
    ["boolean", Schema.Boolean],
    ["bigint", Schema.BigInt],
    ["symbol", Schema.Symbol],
    ["null", Schema.Null],
    ["nothing", Schema.Undefined],
    ["JSON", Schema.Unknown],
    ["Date", Schema.Date],
    ["DateTimeUtc", Schema.DateTimeUtc],
    ["DateTimeZoned", Schema.DateTimeZoned],
    ["Duration", Schema.Duration],
    ["BigDecimal", Schema.BigDecimal],
    ["Uint8Array", Schema.Uint8Array]
  ]).get(type)

export const withWidth = (width: Width): Any =>
  ({
    int32: SchemaBinary.int32,
    uint32: SchemaBinary.uint32,
    int64: SchemaBinary.int64,
    uint64: SchemaBinary.uint64
  })[width]

const genericOf = (type: string, parameters: ReadonlyArray<Any>): Any | undefined => {
  const [first = Schema.Never, second = Schema.Never, third = Schema.Never] = parameters
  if (type === "Option") return Schema.Option(first)
  if (type === "Result") return Schema.Result(first, second)
  if (type === "Exit") return Schema.Exit(first, second, third)
  if (type === "Cause") return Schema.Cause(first, second)
  return type === "CauseReason" ? Schema.CauseReason(first, second) : undefined
}

/** Reverses `literalText`. */
const literalOf = (type: string, text: string): string | number | boolean | bigint => {
  const value = text.slice(type.length + 1)
  if (type === "number") return Number(value)
  if (type === "bigint") return BigInt(value)
  return type === "boolean" ? value === "true" : value
}

const structOf = ({ fields, rest }: Extract<Node, { readonly _tag: "Struct" }>, at: (place: number) => Any): Any => {
  const struct = Schema.Struct(Object.fromEntries(fields.map(({ id, isOptional, name, node }) => [
    name,
    SchemaBinary.fieldId(id)(isOptional ? Schema.optionalKey(at(node)) : at(node))
  ])))
  const records = rest.map(({ node }) => Schema.Record(Schema.String, at(node)))
  return (rest.length === 0 ? struct : Schema.StructWithRest(struct, records)) as Any
}

const build = (node: Node | undefined, at: (place: number) => Any): Any | undefined => {
  switch (node?._tag) {
    case "Leaf":
      return node.width === undefined ? leafOf(node.type) : withWidth(node.width)
    case "Literals": {
      const literals = node.values.map((text) => Schema.Literal(literalOf(node.type, text)))
      // Only a single literal counts as the tag of a union's member.
      return literals.length === 1 ? literals[0] : Schema.Union(literals)
    }
    case "Struct":
      return structOf(node, at)
    case "Array": {
      const tuple = Schema.Tuple(
        node.elements.map((one) => one.isOptional ? Schema.optionalKey(at(one.node)) : at(one.node))
      )
      const [first, ...last] = node.rest.map(at)
      return (first === undefined ? tuple : Schema.TupleWithRest(tuple, [first, ...last])) as Any
    }
    case "Union":
      return Schema.Union(node.members.map((member) => at(member.node)))
    case "Generic":
      return genericOf(node.type, node.of.map(at))
    default:
      return undefined
  }
}

/** Returns a schema for the layout's values. It refuses a part whose type it doesn't know. */
export const of = ({ nodes }: SchemaLayout): Any => {
  const built = new Map<number, Any>()
  const at = (place: number): Any => {
    const known = built.get(place)
    if (known !== undefined) return known
    // A node may contain itself.
    built.set(place, Schema.suspend(() => at(place)))
    const schema = build(nodes[place], at) ?? Schema.Never
    built.set(place, schema)
    return schema
  }
  return at(0)
}
