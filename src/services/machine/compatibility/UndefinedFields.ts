/**
 * Leaves out a new optional field whose value is `undefined`, as in `{ note: request.note }`.
 * SchemaBinary writes such a field, so a server that lacks it would get the command refused.
 *
 * The bytes change before they reach the log. So all programs apply a command without the field,
 * and the guard of an earlier program finds nothing that it lacks.
 */
import { concat } from "../../../support/Bytes.ts"
import { areSame } from "../encoding/SchemaNotes.ts"
import type { UnknownParts } from "../encoding/UnknownParts.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import * as CommandLevels from "./CommandLevels.ts"

/**
 * Returns the request without those fields that one of `readers` lacks, or `undefined` if it has
 * none. It keeps its key and its level. `codec` is that of the encoded side of the schema.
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
    // Decoding has skipped a field of a later program, which must not get lost here.
    if (whole.length < content.length) return undefined
    for (const parts of readers) parts.prune(value)
    const pruned = encode(value)
    if (areSame(pruned, whole)) return undefined
    return concat([request.subarray(0, request.length - content.length), pruned])
  } catch {
    // A check may require the field.
    return undefined
  }
}
