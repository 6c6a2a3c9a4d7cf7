/**
 * Treats a new optional field whose value is `undefined`, as in `{ note: request.note }`, as absent
 * for a program that lacks the field. SchemaBinary writes such a field, although it has no value.
 *
 * A command loses the field before it reaches the log. So all programs apply the same command, and
 * an earlier program finds nothing in it that it doesn't know. A stored event or timer loses the
 * field when such a program reads it. `OutcomeForms.ts` ignores the field in comparisons.
 */
import * as Result from "effect/Result"
import { areSame, concat } from "../../../support/Bytes.ts"
import * as LayoutSchema from "../encoding/LayoutSchema.ts"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import { UnknownParts } from "../encoding/UnknownParts.ts"
import { type Codec, codec } from "../encoding/ValueCodec.ts"
import * as CommandLevels from "./CommandLevels.ts"

/** Decodes the bytes without the `undefined` fields that a reader lacks, or throws. */
const pruned = (content: Uint8Array, { decode, encode }: Codec<unknown>, readers: ReadonlyArray<UnknownParts>) => {
  const value = decode(content)
  const whole = encode(value)
  // If the encoded value is shorter than the original, decoding has skipped a field that only a
  // later program knows, and that may have a value.
  if (whole.length < content.length) throw new Error("the value has an unknown field")
  for (const parts of readers) parts.prune(value)
  return { value, whole }
}

/**
 * Removes each field whose value is `undefined` and that is unknown to one of `readers`, the
 * schemas that must read the request. Returns the new request, or `undefined` if nothing was
 * removed. The request keeps its idempotency key and its feature level. The codec must be that of
 * the encoded side of the schema, so that no transformation runs.
 */
export const leaveOut = (
  request: Uint8Array,
  encoded: Codec<unknown>,
  readers: ReadonlyArray<UnknownParts>
): Uint8Array | undefined => {
  const { content } = CommandLevels.read(request)
  try {
    const { value, whole } = pruned(content, encoded, readers)
    const shorter = encoded.encode(value)
    if (areSame(shorter, whole)) return undefined
    return concat([request.subarray(0, request.length - content.length), shorter])
  } catch {
    // A check may require the removed field. The request then stays as it is.
    return undefined
  }
}

/**
 * Returns a function that tells whether the layout `present` knows every part of a stored value,
 * apart from optional fields that are `undefined`. If in doubt, that function returns false.
 */
export const losesNothing = (stored: SchemaLayout, present: SchemaLayout): (bytes: Uint8Array) => boolean => {
  const parts = new UnknownParts(stored, present)
  let ofStored: Codec<unknown> | undefined
  const isKnown = (bytes: Uint8Array): boolean => {
    ofStored ??= codec(LayoutSchema.of(stored))
    return parts.find(pruned(CommandLevels.read(bytes).content, ofStored, [parts]).value) === undefined
  }
  return (bytes) => Result.getOrElse(Result.try(() => isKnown(bytes)), () => false)
}
