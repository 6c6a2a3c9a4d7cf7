/**
 * Recognizes old commands that a program's wrapper around `apply` has converted after a field
 * changed its type. Changed bytes alone prove no conversion, because a wrapper that only unpacks
 * commands changes their bytes too. The proof is that the earlier schema can't have written the new
 * bytes.
 */
import * as Equal from "effect/Equal"
import * as Schema from "effect/Schema"
import { withWidth } from "../encoding/LayoutSchema.ts"
import * as Reply from "../encoding/Reply.ts"
import * as SchemaChanges from "../encoding/SchemaChanges.ts"
import { describe, type Node, type SchemaLayout } from "../encoding/SchemaLayout.ts"
import { type Codec, codec } from "../encoding/ValueCodec.ts"

type Rebuilt = Schema.Codec<unknown, unknown>

const leaves: Readonly<Record<string, Rebuilt>> = {
  "whole number": Schema.Int,
  number: Schema.Number,
  text: Schema.String,
  boolean: Schema.Boolean,
  bigint: Schema.BigInt,
  null: Schema.Null,
  nothing: Schema.Undefined,
  Uint8Array: Schema.Uint8Array
}

const unsupported = (): never => {
  throw new Error("this layout cannot be rebuilt")
}

const literalOf = (type: string, value: string): Rebuilt => {
  const text = value.slice(type.length + 1)
  return Schema.Literal(type === "string" ? text : JSON.parse(text))
}

const schemaOf = (node: Node, at: (index: number) => Rebuilt): Rebuilt => {
  switch (node._tag) {
    case "Leaf":
      return node.width === undefined ? leaves[node.type] ?? unsupported() : withWidth(node.width)
    case "Literals": {
      const literals = node.values.map((value) => literalOf(node.type, value))
      return literals.length > 1 ? Schema.Union(literals) : literals[0] ?? unsupported()
    }
    case "Struct":
      return Schema.Struct(Object.fromEntries(
        node.fields.map((one) => [one.name, one.isOptional ? Schema.optionalKey(at(one.node)) : at(one.node)])
      ))
    case "Array":
      return Schema.Array(at(node.rest[0] ?? unsupported()))
    case "Union":
      return new Set(node.members.map(({ key }) => key)).size < node.members.length
        ? unsupported()
        : Schema.Union(node.members.map((one) => at(one.node)))
    case "Generic":
      return unsupported()
  }
}

/** Returns a codec with exactly this layout, or `undefined` if the layout has unsupported types. */
const rebuild = ({ nodes }: SchemaLayout): Codec<unknown> | undefined => {
  const below = (path: ReadonlyArray<number>) => (index: number): Rebuilt =>
    path.includes(index) ? unsupported() : schemaOf(nodes[index] ?? unsupported(), below([...path, index]))
  try {
    const schema = below([])(0)
    const layout = describe(schema)
    const changes = SchemaChanges.between({ ...layout, nodes }, layout, "command")
    return SchemaChanges.areNone(changes) ? codec(schema) : undefined
  } catch {
    return undefined
  }
}

const codecs = new WeakMap<SchemaLayout, Codec<unknown> | undefined>()

const codecOf = (layout: SchemaLayout): Codec<unknown> | undefined => {
  if (!codecs.has(layout)) codecs.set(layout, rebuild(layout))
  return codecs.get(layout)
}

const valueIn = ({ decode }: Codec<unknown>, bytes: Uint8Array): { readonly value: unknown } | undefined => {
  try {
    return { value: decode(bytes) }
  } catch (cause) {
    if (Reply.isLocal(cause)) throw cause
    return undefined
  }
}

/**
 * Returns true if it can't matter which layout wrote the bytes: either `earlier` certainly can't
 * have written them, or both layouts decode them to the same value.
 */
export const isUnambiguous = (bytes: Uint8Array, earlier: SchemaLayout, present: SchemaLayout): boolean => {
  const before = codecOf(earlier)
  if (before === undefined) return false
  const written = valueIn(before, bytes)
  const after = codecOf(present)
  return written === undefined || (after !== undefined && Equal.equals(written, valueIn(after, bytes)))
}
