/**
 * Writes and reads a whole state at once, without pausing for other work. This is the format below
 * the feature level `firstLevel.ownMachines`.
 *
 * ```
 * content = SchemaBinary of the state
 *         | "\0json " · JSON of the state      if it has text with half of a surrogate pair, or is deep
 * ```
 *
 * A state machine can cut text in the middle of a character, such as an emoji. That leaves half of
 * a surrogate pair, which has no form in UTF-8, so SchemaBinary would replace it, and servers that
 * start from a snapshot would have another state than the others. JSON keeps such a half as an
 * escape sequence.
 *
 * SchemaBinary can also write values that are nested too deeply for it to read. Such a snapshot
 * would replace the log, and no server could start from it.
 */
import * as Schema from "effect/Schema"
import { concat, startsWith } from "../../../support/Bytes.ts"
import { isRecursive } from "../encoding/SchemaLayout.ts"
import { type Codec, codec, textProblem } from "../encoding/ValueCodec.ts"
import * as DeepJson from "../json/DeepJson.ts"

/**
 * The prefix of the JSON form. It is unambiguous, because no value in SchemaBinary begins with the
 * byte 0.
 */
const mark = new TextEncoder().encode("\0json ")

/**
 * The deepest nesting of a state with a recursive schema. Decoding is recursive, and its stack must
 * suffice even in a process that has just started.
 */
const depthMax = 1000

const tooDeep = (cause?: unknown): Error =>
  new Error(
    `the state has more than ${depthMax} levels of nested values. Keep long chains in an array, or in a map by id`,
    { cause }
  )

/**
 * Returns the codec for a state. In both of its forms, SchemaBinary and JSON, a later schema may
 * add optional fields.
 */
export const make = <S>(schema: Schema.Codec<S, unknown>): Codec<S> => {
  const binary = codec(schema)
  const mayBeDeep = isRecursive(schema)
  /** Returns `undefined` if the bytes would not give the same state again. */
  const toBinary = (state: S): Uint8Array | undefined => {
    let bytes: Uint8Array | undefined
    try {
      bytes = binary.encode(state)
      if (mayBeDeep) binary.decode(bytes)
      return textProblem(state, bytes) === undefined ? bytes : undefined
    } catch (error) {
      if (bytes === undefined && Schema.isSchemaError(error)) throw error
      return undefined
    }
  }
  const toJson = (state: S): string => {
    let value: unknown
    try {
      // Create the JSON codec only here, because most states never need it.
      value = Schema.encodeSync(Schema.toCodecJson(schema))(state)
    } catch (error) {
      throw mayBeDeep && !Schema.isSchemaError(error) ? tooDeep(error) : error
    }
    if (mayBeDeep && DeepJson.depthOf(value) > depthMax) throw tooDeep()
    const text = DeepJson.stringify(value)
    if (mayBeDeep) fromJson(text)
    return text
  }
  const fromJson = (text: string): S => Schema.decodeUnknownSync(Schema.toCodecJson(schema))(JSON.parse(text))
  const encode = (state: S): Uint8Array => toBinary(state) ?? concat([mark, new TextEncoder().encode(toJson(state))])
  const decode = (bytes: Uint8Array): S =>
    startsWith(bytes, mark) ? fromJson(new TextDecoder().decode(bytes.subarray(mark.length))) : binary.decode(bytes)
  return { encode, decode }
}
