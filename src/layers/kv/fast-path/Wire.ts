/**
 * The encoding of the key-value store's commands, results, queries and answers.
 *
 * ```
 * any       = 0 · SchemaBinary of the value                                    (big-endian)
 * Put       = 1 · length u16 · key (UTF-8) · value                             without a condition
 * Written   = 1 · revision f64
 * Get       = 1 · key (UTF-8)
 * Found     = 1 · revision f64 · version f64 · value
 * Missing   = 2 · revision f64
 * ```
 *
 * The most frequent values have a compact encoding of their own. Schema's encoding is slower,
 * because it inspects each value several times, on every server and for every command
 * (`wire/MessageFrame.ts` has a measurement). All other values use Schema's encoding, which also
 * reports what is wrong with invalid ones.
 */
import type * as Schema from "effect/Schema"
import { type Codec, codec, type Codecs, type Schemas } from "../../../services/StateMachine.ts"
import { allocate } from "../../../support/Bytes.ts"
import { readF64, readU16, writeF64 } from "../../wire/Bytes.ts"
import { malformed } from "../../wire/MessageBytes.ts"
import type * as Protocol from "./Commands.ts"

type Kv = Schemas<Protocol.Command, Protocol.Result, Protocol.Query, Protocol.Answer>

const any = 0
const keyBytesMax = 0xffff

/**
 * Adds a compact encoding for some values to the codec of `schema`. `write` returns `undefined` for
 * values that the schema's codec should encode. The first byte of an encoded value is its *kind*,
 * which is `any` for those values. `read` decodes all other kinds, and finds the kind at
 * `bytes[from]`. The schema's codec is made only on first use, because making it takes longer than
 * all the other work of a short command.
 */
const shortcut = <T>(
  schema: Schema.Codec<T, unknown>,
  write: (value: T) => Uint8Array | undefined,
  read: (kind: number, bytes: Uint8Array, from: number) => T,
  encodeReply?: (value: T) => Uint8Array | undefined
): Codec<T> => {
  let made: Codec<T> | undefined
  const others = (): Codec<T> => made ??= codec(schema)
  const decodeFrom = (bytes: Uint8Array, from: number): T => {
    const kind = bytes[from] ?? malformed("no bytes at all")
    return kind === any ? others().decode(bytes.subarray(from + 1)) : read(kind, bytes, from)
  }
  return {
    encodeRequest: write,
    encodeReply,
    encode: (value) => {
      const short = write(value)
      if (short !== undefined) return short
      const long = others().encode(value)
      const bytes = new Uint8Array(1 + long.length)
      bytes.set(long, 1)
      return bytes
    },
    decode: (bytes) => decodeFrom(bytes, 0),
    decodeReply: (reply) => decodeFrom(reply, 1)
  }
}

const isPlainKey = (key: unknown): key is string =>
  typeof key === "string" && key.length * 3 <= keyBytesMax && key.isWellFormed()

const encoder = new TextEncoder()
// Keeps a leading U+FEFF, and refuses invalid UTF-8. Replacing invalid bytes by U+FFFD would turn
// many different keys into the same one.
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

/** Encoding a longer key byte by byte takes more time than `TextEncoder` does. */
const shortKeyMax = 64

const isShortAscii = (key: string): boolean => {
  if (key.length > shortKeyMax) return false
  for (let i = 0; i < key.length; i++) if (key.charCodeAt(i) > 0x7f) return false
  return true
}

/** Allocates bytes that have `key` at `from`, followed by room for `room` bytes. */
const allocateWithKey = (from: number, key: string, room: number): Uint8Array => {
  if (!isShortAscii(key)) {
    // UTF-8 needs at most three bytes for each code unit.
    const bytes = allocate(from + 3 * key.length + room)
    const { written } = encoder.encodeInto(key, bytes.subarray(from))
    return bytes.subarray(0, from + written + room)
  }
  const bytes = allocate(from + key.length + room)
  for (let i = 0; i < key.length; i++) bytes[from + i] = key.charCodeAt(i)
  return bytes
}

const keyAt = (bytes: Uint8Array, from: number, to: number): string => {
  try {
    return decoder.decode(bytes.subarray(from, to))
  } catch {
    return malformed("the key is not UTF-8")
  }
}

const isRevision = (revision: number): boolean => Number.isSafeInteger(revision) && revision >= 0

const revisionAt = (bytes: Uint8Array, at: number): number => {
  const revision = readF64(bytes, at)
  return isRevision(revision) ? revision : malformed(`${revision} is no revision`)
}

const command = (schema: Kv["command"]): Codec<Protocol.Command> =>
  shortcut(
    schema,
    (value) => {
      if (value._tag !== "Put" || value.ifRevision !== undefined || !isPlainKey(value.key)) return undefined
      if (!(value.value instanceof Uint8Array)) return undefined
      const bytes = allocateWithKey(3, value.key, value.value.length)
      const valueFrom = bytes.length - value.value.length
      bytes[0] = 1
      bytes[1] = (valueFrom - 3) >> 8
      bytes[2] = valueFrom - 3
      bytes.set(value.value, valueFrom)
      return bytes
    },
    (kind, bytes, from) => {
      const keyFrom = from + 3
      const end = kind === 1 ? keyFrom + readU16(bytes, from + 1) : malformed(`there is no kind ${kind} of command`)
      if (end > bytes.length) malformed("the key is longer than the command")
      return { _tag: "Put", key: keyAt(bytes, keyFrom, end), value: bytes.subarray(end) }
    }
  )

const writeRevision = (revision: number, at: number): Uint8Array => {
  const bytes = new Uint8Array(at + 9)
  bytes[at] = 1
  writeF64(bytes, at + 1, revision)
  return bytes
}

/**
 * Encodes the reply to a command that wrote at `revision`: a zero byte, which means success, and
 * then a `Written` result.
 */
export const replyWritten = (revision: number): Uint8Array => writeRevision(revision, 1)

/**
 * Encodes a `Written` result in the compact form, after `at` zero bytes. Returns `undefined` for
 * any other result.
 */
const encodeWritten = (value: Protocol.Result, at: number): Uint8Array | undefined =>
  value._tag === "Written" && isRevision(value.revision) ? writeRevision(value.revision, at) : undefined

const result = (schema: Kv["result"]): Codec<Protocol.Result> =>
  shortcut(
    schema,
    (value) => encodeWritten(value, 0),
    (kind, bytes, from) =>
      kind === 1
        ? { _tag: "Written", revision: revisionAt(bytes, from + 1) }
        : malformed(`there is no kind ${kind} of result`),
    (value) => encodeWritten(value, 1)
  )

const query = (schema: Kv["query"]): Codec<Protocol.Query> =>
  shortcut(
    schema,
    (value) => {
      if (value._tag !== "Get" || !isPlainKey(value.key)) return undefined
      const bytes = allocateWithKey(1, value.key, 0)
      bytes[0] = 1
      return bytes
    },
    (kind, bytes, from) =>
      kind === 1
        ? { _tag: "Get", key: keyAt(bytes, from + 1, bytes.length) }
        : malformed(`there is no kind ${kind} of query`)
  )

/**
 * Encodes the answer to a get in the compact form, after `at` zero bytes. Returns `undefined` for a
 * list.
 */
const encodeFound = (value: Protocol.Answer, at: number): Uint8Array | undefined => {
  if (value._tag === "Listed" || !isRevision(value.revision)) return undefined
  const isFound = value._tag === "Found"
  // Allocate from a pooled buffer, because a separate allocation would take as long as all the
  // other work. A program that keeps the value gets a copy.
  const bytes = allocate(at + (isFound ? 17 + value.value.length : 9))
  bytes.fill(0, 0, at)
  bytes[at] = isFound ? 1 : 2
  writeF64(bytes, at + 1, value.revision)
  if (isFound) {
    writeF64(bytes, at + 9, value.version)
    bytes.set(value.value, at + 17)
  }
  return bytes
}

const answer = (schema: Kv["answer"]): Codec<Protocol.Answer> =>
  shortcut(
    schema,
    (value) => encodeFound(value, 0),
    (kind, bytes, from) => {
      const revision = revisionAt(bytes, from + 1)
      if (kind === 2) return { _tag: "Missing", revision }
      if (kind !== 1) return malformed(`there is no kind ${kind} of answer`)
      return { _tag: "Found", revision, version: revisionAt(bytes, from + 9), value: bytes.subarray(from + 17) }
    },
    (value) => encodeFound(value, 1)
  )

/** The codecs of the store's nodes and clients. */
export const codecs = (schemas: Kv): Codecs<Protocol.Command, Protocol.Result, Protocol.Query, Protocol.Answer> => ({
  command: command(schemas.command),
  result: result(schemas.result),
  query: query(schemas.query),
  answer: answer(schemas.answer)
})
