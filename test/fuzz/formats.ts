/**
 * The decoders of servers and clients. Each comes with valid input to start from and with the
 * reasons for which it may refuse input.
 */
import * as Schema from "effect/Schema"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import * as Wire from "../../src/layers/kv/fast-path/Wire.ts"
import * as PeerFrames from "../../src/layers/peer/connections/PeerFrames.ts"
import * as ByteLists from "../../src/layers/wire/ByteLists.ts"
import * as ConfigurationCodec from "../../src/layers/wire/ConfigurationCodec.ts"
import * as EntryCodec from "../../src/layers/wire/EntryCodec.ts"
import * as MessageCodec from "../../src/layers/wire/MessageCodec.ts"
import * as MessageFrame from "../../src/layers/wire/MessageFrame.ts"
import * as SnapshotFormat from "../../src/layers/wire/SnapshotFormat.ts"
import type { PeerMessage } from "../../src/services/Transport.ts"
import type { Draw } from "../layers/draw.ts"
import { wrong } from "./Fuzz.ts"

/** Replaces one number of a message with another value. */
export interface Odd {
  readonly field: number
  readonly value: number
}

/** The result of decoding. */
export type Read =
  /** `again`: the same value, encoded again. */
  | { readonly _tag: "Value"; readonly again: Uint8Array }
  | { readonly _tag: "Refused"; readonly kind: string }

export interface Format {
  readonly sound: (draw: Draw) => Uint8Array
  /** The same message with some of its numbers replaced. */
  readonly odd?: (draw: Draw, odds: ReadonlyArray<Odd>) => Uint8Array
  readonly read: (bytes: Uint8Array) => Read
}

const value = (again: Uint8Array): Read => ({ _tag: "Value", again })

/**
 * Runs a decoder that throws. `kindOf` names the errors that it may throw; any other one is a
 * finding.
 */
const reading = (read: () => Uint8Array, kindOf: (error: unknown) => string | undefined): Read => {
  try {
    return value(read())
  } catch (error) {
    const kind = kindOf(error)
    if (kind === undefined) throw error
    return { _tag: "Refused", kind }
  }
}

const asRange = (error: unknown): string | undefined => error instanceof RangeError ? "RangeError" : undefined

const asRangeOrSchema = (error: unknown): string | undefined =>
  Schema.isSchemaError(error) ? "SchemaError" : asRange(error)

/** Removes numbers and names from a problem, so that equal problems are counted together. */
const problemKind = (problem: string): string =>
  problem.replace(/configuration is invalid.*$/, "configuration is invalid").replace(/["{].*$/, "").replace(
    /-?\d[\d.e+]*|NaN|-?Infinity/g,
    "N"
  )

const entries: Format = {
  sound: (draw) => EntryCodec.encodeEntries(draw.entries(1 + draw.below(9), draw.below(1000), 1 + draw.below(5))),
  read: (bytes) =>
    reading(
      // Copies the list, because the decoded one remembers the bytes that it came from.
      () => EntryCodec.encodeEntries([...EntryCodec.decodeEntries(bytes)]),
      (error) => error instanceof EntryCodec.BlockError ? `BlockError: ${problemKind(error.message)}` : undefined
    )
}

const isWhole = (number: number): boolean => Number.isSafeInteger(number) && number >= 0

/**
 * Checks that every number in an accepted message is a safe integer from 0, as the core requires.
 */
const checkNumbers = (message: unknown, path = "message"): void => {
  if (typeof message === "number" && !isWhole(message)) wrong(`${path} is ${message}, but was accepted`)
  if (typeof message !== "object" || message === null || message instanceof Uint8Array) return
  for (const [name, field] of Object.entries(message)) checkNumbers(field, `${path}.${name}`)
}

const checkMessage = (message: PeerMessage): void => {
  checkNumbers(message)
  if (message._tag !== "AppendEntries") return
  const { entries, prev, term } = message
  let before = prev
  for (const entry of entries) {
    if (entry.index !== before.index + 1) wrong(`entry ${entry.index} follows ${before.index} (rule L5)`)
    if (entry.term < before.term || entry.term > term) wrong(`an entry of term ${entry.term} in a message of ${term}`)
    before = entry
  }
}

/** Decodes a frame. A malformed message is dropped without the others, which are still checked. */
export const readFrame = (bytes: Uint8Array): Read => {
  const messages = MessageFrame.decode(bytes)
  if ("problem" in messages) return { _tag: "Refused", kind: problemKind(messages.problem) }
  const decoded = messages.map(MessageCodec.fromWire)
  for (const one of decoded) if ("message" in one) checkMessage(one.message)
  const bad = decoded.find((one) => "problem" in one)
  if (bad !== undefined && "problem" in bad) return { _tag: "Refused", kind: `dropped: ${problemKind(bad.problem)}` }
  return value(
    MessageFrame.encode(decoded.flatMap((one) => "message" in one ? [MessageCodec.toWire(fresh(one.message))] : []))
  )
}

/** Copies the entries, so that they do not remember their encoded bytes. */
const fresh = (message: PeerMessage): PeerMessage =>
  message._tag === "AppendEntries" ? { ...message, entries: [...message.entries] } : message

const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !(value instanceof Uint8Array)

/** Returns the owner and the name of each numeric field of a message. */
const numbersOf = (message: unknown): ReadonlyArray<readonly [Record<string, unknown>, string]> =>
  isRecord(message)
    ? Object.entries(message).flatMap(([name, field]) =>
      typeof field === "number" ? [[message, name] as const] : numbersOf(field)
    )
    : []

const messagesOf = (draw: Draw): Array<MessageCodec.WireMessage> =>
  Array.from({ length: 1 + draw.below(4) }, () => structuredClone(MessageCodec.toWire(draw.message())))

const frame: Format = {
  sound: (draw) => MessageFrame.encode(messagesOf(draw)),
  odd: (draw, odds) => {
    const messages = messagesOf(draw)
    const numbers = messages.flatMap(numbersOf)
    for (const { field, value } of odds) {
      const [owner, name] = numbers[field % numbers.length] ?? []
      if (owner !== undefined && name !== undefined) owner[name] = value
    }
    return MessageFrame.encode(messages)
  },
  read: readFrame
}

const bodyBytesMax = 1 << 16

/** The stream of a connection without HTTP, which arrives in pieces of any size. */
const stream: Format = {
  sound: (draw) => {
    const frames = Array.from(
      { length: 1 + draw.below(4) },
      () => PeerFrames.encode(draw.below(6), draw.bytes(), draw.bytes())
    )
    return Buffer.concat(frames.flat())
  },
  read: (bytes) => {
    const reader = new PeerFrames.Reader(bodyBytesMax)
    const found: Array<PeerFrames.Frame> = []
    for (let at = 0, size = 1; at < bytes.length; at += size, size = 1 + (size * 7) % 4099) {
      const read = reader.read(Uint8Array.from(bytes.subarray(at, at + size)))
      if ("problem" in read) return { _tag: "Refused", kind: problemKind(read.problem) }
      found.push(...read)
    }
    if (found.some(({ body }) => body.length > bodyBytesMax)) wrong("a body is longer than the limit")
    return value(Buffer.concat(found.flatMap(({ body, kind }) => PeerFrames.encode(kind, body))))
  }
}

const configuration: Format = {
  sound: (draw) => ConfigurationCodec.encode(draw.configuration()),
  read: (bytes) => {
    const kind: Array<string> = []
    const read = reading(() => {
      const data = ConfigurationCodec.decode(Buffer.from(bytes))
      const problem = ConfigurationCodec.problem(data)
      if (problem !== undefined) kind.push("no configuration of a cluster")
      return ConfigurationCodec.encode(ConfigurationCodec.fromData(data))
    }, asRangeOrSchema)
    return kind[0] === undefined ? read : { _tag: "Refused", kind: kind[0] }
  }
}

const byteLists: Format = {
  sound: (draw) => ByteLists.encode(Array.from({ length: draw.below(6) }, () => draw.bytes())),
  read: (bytes) => reading(() => ByteLists.encode(ByteLists.decode(bytes, 1000)), asRange)
}

const store = Wire.codecs({
  command: Protocol.Command,
  result: Protocol.Result,
  query: Protocol.Query,
  answer: Protocol.Answer
})

const keyOf = (draw: Draw): string => draw.address() || "k"

const command: Format = {
  sound: (draw) =>
    store.command.encode(draw.from<Protocol.Command>(
      () => ({ _tag: "Put", key: keyOf(draw), value: draw.bytes() }),
      () => ({ _tag: "Put", key: keyOf(draw), value: draw.bytes(), ifRevision: draw.counter() }),
      () => ({ _tag: "Delete", key: keyOf(draw) })
    )),
  read: (bytes) => reading(() => store.command.encode(store.command.decode(bytes)), asRangeOrSchema)
}

const query: Format = {
  sound: (draw) =>
    store.query.encode(draw.from<Protocol.Query>(
      () => ({ _tag: "Get", key: keyOf(draw) }),
      () => ({ _tag: "List", prefix: draw.address(), limit: 1 + draw.below(1000), after: keyOf(draw) })
    )),
  read: (bytes) => reading(() => store.query.encode(store.query.decode(bytes)), asRangeOrSchema)
}

const result: Format = {
  sound: (draw) =>
    store.result.encode(draw.from<Protocol.Result>(
      () => ({ _tag: "Written", revision: draw.counter() }),
      () => ({ _tag: "Deleted", revision: draw.counter(), deleted: true }),
      () => ({ _tag: "Invalid", message: draw.address() })
    )),
  read: (bytes) => reading(() => store.result.encode(store.result.decode(bytes)), asRangeOrSchema)
}

const answer: Format = {
  sound: (draw) =>
    store.answer.encode(draw.from<Protocol.Answer>(
      () => ({ _tag: "Found", value: draw.bytes(), revision: draw.counter(), version: 1 }),
      () => ({ _tag: "Missing", revision: draw.counter() }),
      () => ({ _tag: "Listed", items: [], revision: draw.counter(), more: true })
    )),
  read: (bytes) => reading(() => store.answer.encode(store.answer.decode(bytes)), asRangeOrSchema)
}

const snapshot: Format = {
  sound: (draw) => {
    const { configuration, last } = { configuration: draw.configuration(), last: draw.id(1) }
    const encoder = SnapshotFormat.encoder({ clusterId: "c", takenBy: "n1", last, configuration })
    const content = draw.bytes()
    encoder.add(content)
    return Buffer.concat([encoder.head, content, encoder.trailer()])
  },
  read: (bytes) => {
    const checker = SnapshotFormat.checker(bytes.length)
    for (let at = 0; at < bytes.length; at += 777) checker.add(bytes.subarray(at, at + 777))
    const checked = checker.end()
    if (checked._tag === "Unsupported") return { _tag: "Refused", kind: "Unsupported" }
    return checked._tag === "Damaged" ? { _tag: "Refused", kind: problemKind(checked.problem) } : value(bytes)
  }
}

export const formats = {
  entries,
  frame,
  stream,
  configuration,
  byteLists,
  command,
  query,
  result,
  answer,
  snapshot
} as const satisfies Record<string, Format>
