/** Stores a value as JSON in UTF-8, as in the entries and notes that Titan writes for a machine. */
import * as Schema from "effect/Schema"

export const jsonBytes = <T>(schema: Schema.Codec<T, unknown>) => {
  const json = Schema.fromJsonString(schema)
  const encode = Schema.encodeSync(json)
  const decode = Schema.decodeUnknownSync(json)
  return {
    encode: (value: T): Uint8Array => new TextEncoder().encode(encode(value)),
    decode: (bytes: Uint8Array): T => decode(new TextDecoder().decode(bytes))
  }
}
