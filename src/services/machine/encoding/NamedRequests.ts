/**
 * Encodes the requests to the state machines that share a log with the key-value store.
 *
 * ```
 * request = 5 · length u8 · name · the machine's own command, query or subscription
 * opening = 6 · JSON of `Opening`                                           only leaders send it
 * ```
 *
 * The first byte distinguishes both kinds from the store's own requests
 * (`kv/full-path/Messages.ts`). Earlier versions of the store refuse both kinds.
 */
import * as Schema from "effect/Schema"
import { concat } from "../../../support/Bytes.ts"
import * as ShortBytes from "../../../support/ShortBytes.ts"
import { jsonBytes } from "./JsonBytes.ts"
import { SchemaLayout } from "./SchemaLayout.ts"
import { Version } from "./SchemaNotes.ts"

const requestKind = 5
const openingKind = 6

const Opening = Schema.Struct({
  name: Schema.String,
  /** The feature level of the machine from here on. */
  level: Schema.Int,
  /** The schema of the commands that follow, if the machine has one. */
  command: Schema.optionalKey(SchemaLayout),
  /**
   * The schema of the state. Only the first `Opening` of each version has it. Titan 0.6.0 ignores
   * it.
   */
  state: Schema.optionalKey(SchemaLayout),
  /** The version of the machine that has these schemas. */
  version: Version,
  /** The state before the first command, if the leader's program can encode it. */
  initial: Schema.optionalKey(Schema.Uint8ArrayFromBase64)
})

/**
 * The content of an *opening*, the command that creates a machine in the cluster. Later openings of
 * the same machine change its feature level or schema.
 */
export type Opening = typeof Opening.Type

const openings = jsonBytes(Opening)

export interface Request {
  readonly name: string
  readonly request: Uint8Array
}

/** Returns true for a request to a named machine, or an opening. The store must see neither. */
export const isNamed = (bytes: Uint8Array): boolean => bytes[0] === requestKind || bytes[0] === openingKind

export const isRequest = (bytes: Uint8Array): boolean => bytes[0] === requestKind

export const isOpening = (bytes: Uint8Array): boolean => bytes[0] === openingKind

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/**
 * Caches the last name and its bytes. Most requests are for the same machine as the previous one,
 * and converting a name is slow.
 */
let latest = { name: "", encoded: new Uint8Array() }

/** Addresses a request to the machine `name`. */
export const encode = (name: string, request: Uint8Array): Uint8Array => {
  const encoded = name === latest.name ? latest.encoded : encoder.encode(name)
  const bytes = new Uint8Array(2 + encoded.length + request.length)
  bytes[0] = requestKind
  bytes[1] = encoded.length
  bytes.set(encoded, 2)
  bytes.set(request, 2 + encoded.length)
  return bytes
}

/** The request that the leader checks at the moment. Each check would otherwise split it again. */
const checked = { bytes: latest.encoded as Uint8Array, name: "", request: latest.encoded as Uint8Array }

/** A longer request gains nothing from a note, which would keep it in memory. */
const notedBytesMax = 4096

/** Notes the parts of `bytes`. Neither array may change afterwards. */
export const noteParts = (bytes: Uint8Array, name: string, request: Uint8Array): void => {
  if (bytes.length > notedBytesMax) return
  checked.bytes = bytes
  checked.name = name
  checked.request = request
}

export const nameIn = (bytes: Uint8Array): string => {
  if (bytes === checked.bytes) return checked.name
  const end = nameEnd(bytes)
  const { encoded } = latest
  let isSame = end === 2 + encoded.length
  for (let at = 2; isSame && at < end; at++) isSame = bytes[at] === encoded[at - 2]
  if (isSame) return latest.name
  const name = decoder.decode(bytes.subarray(2, end))
  // Cache only simple names. Others may not give the same bytes when they are encoded again.
  if (/^[\w.-]+$/.test(name)) latest = { name, encoded: encoder.encode(name) }
  return name
}

/** Returns the place at which the machine's own request begins. */
export const nameEnd = (bytes: Uint8Array): number => 2 + (bytes[1] ?? 0)

/** Returns the request without the machine's name. This allocates, so call it only when needed. */
export const requestIn = (bytes: Uint8Array): Uint8Array =>
  bytes === checked.bytes ? checked.request : ShortBytes.from(bytes, nameEnd(bytes))

/**
 * Returns the machine that a request addresses. Returns `undefined` for a request to the store, for
 * the command that creates a machine (`Opening`), and for an unknown name.
 */
export const find = <M>(machines: ReadonlyMap<string, M>, bytes: Uint8Array): M | undefined =>
  isRequest(bytes) ? machines.get(nameIn(bytes)) : undefined

/** Returns the machine's own request, if it is addressed to `name`. */
export const requestFor = (name: string, bytes: Uint8Array): Uint8Array | undefined =>
  isRequest(bytes) && nameIn(bytes) === name ? requestIn(bytes) : undefined

/** Decodes a request to a machine. It never fails: damaged bytes just give a wrong name. */
export const decode = (bytes: Uint8Array): Request => ({ name: nameIn(bytes), request: requestIn(bytes) })

export const encodeOpening = (opening: Opening): Uint8Array =>
  concat([Uint8Array.of(openingKind), openings.encode(opening)])

export const decodeOpening = (bytes: Uint8Array): Opening => openings.decode(bytes.subarray(1))

/**
 * Returns the feature level that a server supports for the machine `name`, or `undefined` if it
 * does not have the machine. Uses `hasOwn`, because a machine may have a name such as
 * `constructor`.
 */
export const levelIn = (supported: Readonly<Record<string, number>> | undefined, name: string): number | undefined =>
  supported !== undefined && Object.hasOwn(supported, name) ? supported[name] : undefined
