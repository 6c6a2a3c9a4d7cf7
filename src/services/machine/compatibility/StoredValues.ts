/** Carries a stored event or command over to this program's schema, unless that would lose data. */
import * as SchemaChanges from "../encoding/SchemaChanges.ts"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import * as UndefinedFields from "./UndefinedFields.ts"

/**
 * Returns a function that copies a stored value, as this program would encode it. The function
 * throws if the present schema would refuse or change the value. It may drop an optional field that
 * is `undefined`.
 */
export const rewriter = <A>(
  stored: SchemaLayout,
  present: SchemaLayout,
  { decode, encode }: Codec<A>,
  what: string
): (bytes: Uint8Array) => Uint8Array => {
  if (SchemaChanges.isUnchanged(stored, present)) return (bytes) => new Uint8Array(bytes)
  const { lost, misread } = SchemaChanges.between(stored, present, "value")
  const width = SchemaChanges.unrecordedWidth(stored, present)
  const losesNothing = UndefinedFields.losesNothing(stored, present)
  return (bytes) => {
    if (misread !== undefined) throw new Error(`${what} would be misread: ${misread}`)
    let again: Uint8Array
    try {
      again = encode(decode(bytes))
    } catch (cause) {
      throw new Error(`${what} cannot be read: ${String(cause)}`, { cause })
    }
    if (lost !== undefined && again.length < bytes.length && !losesNothing(bytes)) {
      throw new Error(`${what} would be read only in part: ${lost}`)
    }
    if (width !== undefined && lost === undefined && again.length < bytes.length) {
      throw new Error(`${what} would be misread: ${width}`)
    }
    return again
  }
}
