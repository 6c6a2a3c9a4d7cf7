/**
 * Leaves out a new optional field whose value is `undefined`, as in `{ note: request.note }`.
 * SchemaBinary writes such a field, so the leader would refuse the command while any member lacks
 * the field, although it carries no value.
 *
 * The field is removed before the command reaches the log. So all programs apply the same command,
 * and an earlier program finds nothing in it that it doesn't know.
 */
import { areSame, concat } from "../../../support/Bytes.ts"
import type { UnknownParts } from "../encoding/UnknownParts.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import * as CommandLevels from "./CommandLevels.ts"

/**
 * Removes each field whose value is `undefined` and that is unknown to one of `readers`, the
 * schemas that must read the request. Returns the new request, or `undefined` if nothing was
 * removed. The request keeps its idempotency key and its feature level. The codec must be that of
 * the encoded side of the schema, so that no transformation runs.
 */
export const leaveOut = (
  request: Uint8Array,
  { decode, encode }: Codec<unknown>,
  readers: ReadonlyArray<UnknownParts>
): Uint8Array | undefined => {
  const { content } = CommandLevels.read(request)
  try {
    const value = decode(content)
    const whole = encode(value)
    // If the encoded value is shorter than the original, decoding has skipped a field that only a
    // later program knows. Leave such a request alone, because rewriting it would drop that field.
    if (whole.length < content.length) return undefined
    for (const parts of readers) parts.prune(value)
    const pruned = encode(value)
    if (areSame(pruned, whole)) return undefined
    return concat([request.subarray(0, request.length - content.length), pruned])
  } catch {
    // A check may require the removed field. The request then stays as it is.
    return undefined
  }
}
