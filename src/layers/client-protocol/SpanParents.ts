/**
 * Encodes the tracing spans of the callers whose requests are in one batch, so that the server can
 * use them as the parents of its own spans. The fields are those of W3C's `traceparent`.
 *
 * ```
 * for each span: position of its request u16 · flags u8 · trace id, 16 bytes · span id, 8 bytes
 * ```
 */
import * as Tracer from "effect/Tracer"
import { Buffer } from "node:buffer"
import type { Parents } from "../../services/observation/Spans.ts"

const flagsAt = 2
const traceAt = 3
const spanAt = 19
const entryBytes = 27

const sampledFlag = 1

/**
 * The most spans in one batch. Further ones are dropped, so that one request can't keep a server
 * busy.
 */
export const spansMax = 1000

/** Returns true if the trace id has 32 hex digits, the span id has 16, and neither is all zeros. */
const isValid = ({ span: { spanId, traceId } }: Parents[number]): boolean =>
  /^(?!0+-)[\da-f]{32}-(?!0+$)[\da-f]{16}$/i.test(`${traceId}-${spanId}`)

export const encode = (parents: Parents): Uint8Array => {
  const valid = parents.filter(isValid).slice(0, spansMax)
  const bytes = Buffer.allocUnsafe(valid.length * entryBytes)
  for (const [i, { at, span }] of valid.entries()) {
    bytes.writeUInt16BE(at, i * entryBytes)
    bytes[i * entryBytes + flagsAt] = span.sampled ? sampledFlag : 0
    bytes.write(span.traceId + span.spanId, i * entryBytes + traceAt, "hex")
  }
  return bytes
}

/** Ignores malformed parts, because a trace is no reason to refuse a request. */
export const decode = (given: Uint8Array | undefined): Parents | undefined => {
  if (given === undefined) return undefined
  const bytes = Buffer.from(given.buffer, given.byteOffset, given.length)
  return Array.from({ length: Math.min(Math.floor(bytes.length / entryBytes), spansMax) }, (_, i) => {
    const from = i * entryBytes
    const span = Tracer.externalSpan({
      traceId: bytes.toString("hex", from + traceAt, from + spanAt),
      spanId: bytes.toString("hex", from + spanAt, from + entryBytes),
      sampled: (bytes.readUInt8(from + flagsAt) & sampledFlag) !== 0
    })
    return { at: bytes.readUInt16BE(from), span }
  }).filter(isValid)
}

/** Returns the field `parents` of an RPC. */
export const field = (parents: Parents | undefined): { readonly parents?: Uint8Array } =>
  parents === undefined ? {} : { parents: encode(parents) }
