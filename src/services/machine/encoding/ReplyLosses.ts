/**
 * Finds out what a program loses when it decodes a reply that another program has written.
 * SchemaBinary skips an unknown field, which is harmless. In an optional field or a record, it also
 * skips an unknown member of a union, so that a value that is present seems to be absent.
 */
import * as Result from "effect/Result"
import * as LayoutSchema from "./LayoutSchema.ts"
import type { SchemaLayout } from "./SchemaLayout.ts"
import { UnknownParts } from "./UnknownParts.ts"
import { codec } from "./ValueCodec.ts"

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
    parts.prune(value)
    if (parts.find(value) === undefined) return "None"
    parts.prune(value, "All")
    return parts.find(value) === undefined ? "Fields" : "Value"
  }
}
