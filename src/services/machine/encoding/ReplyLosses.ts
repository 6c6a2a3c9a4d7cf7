/**
 * Finds out what a program loses when it decodes a reply that another program has written.
 * SchemaBinary skips an unknown field, which is harmless. In an optional field or a record, it also
 * skips an unknown member of a union, so that a value that is present seems to be absent.
 */
import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import * as LayoutSchema from "./LayoutSchema.ts"
import { describe, type Node, type SchemaLayout } from "./SchemaLayout.ts"
import { UnknownParts } from "./UnknownParts.ts"
import { codec, type CodecMaker } from "./ValueCodec.ts"

/** `Fields` means that the reader lacks only whole fields, and `Value` that it lacks more. */
export type Loss = "None" | "Fields" | "Value"

/** Returns a function that gives a reply's loss, or `undefined` if `written` can't decode it. */
export const finder = (written: SchemaLayout, read: SchemaLayout): (bytes: Uint8Array) => Loss | undefined => {
  const decode = Result.getOrUndefined(Result.try(() => codec(LayoutSchema.of(written)).decode))
  // A layout doesn't describe every schema in full, such as a union whose tags are symbols.
  if (decode === undefined) return () => "Value"
  const parts = new UnknownParts(written, read)
  return (bytes) => {
    const decoded = Result.try(() => decode(bytes))
    if (Result.isFailure(decoded)) return undefined
    const value = decoded.success
    // A field that is `undefined` counts too, because `mayHideValue` sees its skipped bytes.
    if (parts.find(value) === undefined) return "None"
    parts.prune(value, "All")
    return parts.find(value) === undefined ? "Fields" : "Value"
  }
}

/** Makes a struct refuse a value in which SchemaBinary may have skipped a part that it knows. */
const withoutGaps = (node: Node): Node => {
  if (node._tag !== "Struct") return node
  if (node.rest.length > 0) return { _tag: "Union", members: [] }
  return { ...node, fields: node.fields.map((field) => ({ ...field, isOptional: false })) }
}

/**
 * Returns a test for a reply whose writer's layout is unknown. It is true if `schema` skips some of
 * the reply's bytes, and these may be a value of another type. If the reply has no record, and
 * lacks no optional field, they can only be fields that `schema` lacks.
 */
export const mayHideValue = (
  schema: Schema.Codec<unknown, unknown>,
  { skipsField }: CodecMaker
): (bytes: Uint8Array) => boolean => {
  const isSkipping = skipsField(schema)
  const layout = describe(schema)
  const whole = Result.try(() => codec(LayoutSchema.of({ ...layout, nodes: layout.nodes.map(withoutGaps) })))
  return (bytes) => isSkipping(bytes) && Result.isFailure(Result.try(() => Result.getOrThrow(whole).decode(bytes)))
}
