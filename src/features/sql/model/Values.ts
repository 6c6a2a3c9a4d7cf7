/** The values of SQLite, and their encoding. */
import type { Format } from "../../../layers/wire/Encoding.ts"
import { malformed } from "../../../layers/wire/MessageBytes.ts"

/**
 * A value of a column. Integers are numbers, or `bigint` if a number can't hold them exactly.
 *
 * @category models
 * @since 0.2.0
 */
export type Value = null | number | bigint | string | Uint8Array

const nothing = 0
const positive = 1
const negative = 2
const real = 3
const large = 4
const text = 5
const blob = 6

const eight = new DataView(new ArrayBuffer(8))
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
const encoder = new TextEncoder()

/**
 * For texts between these two lengths, encoding into `scratch` is several times faster than
 * `Output.text`.
 */
const mediumMin = 32
const mediumMax = 2048
const scratch = new Uint8Array(3 * mediumMax)

/** Returns an integer of SQLite as a number, if that is exact. */
export const narrowed = (given: bigint): number | bigint => {
  const number = Number(given)
  return Number.isSafeInteger(number) ? number : given
}

export const value: Format<Value> = {
  write: (out, given) => {
    const one = typeof given === "bigint" ? narrowed(given) : given
    if (one === null) return out.byte(nothing)
    if (typeof one === "string") {
      out.byte(text)
      if (one.length < mediumMin || one.length > mediumMax) return out.text(one)
      return out.bytes(scratch.subarray(0, encoder.encodeInto(one, scratch).written))
    }
    if (typeof one === "object") {
      out.byte(blob)
      return out.bytes(one)
    }
    if (typeof one === "number" && Number.isSafeInteger(one)) {
      out.byte(one < 0 ? negative : positive)
      return out.number(Math.abs(one))
    }
    out.byte(typeof one === "number" ? real : large)
    if (typeof one === "number") eight.setFloat64(0, one)
    else eight.setBigInt64(0, one)
    for (let i = 0; i < 8; i++) out.byte(eight.getUint8(i))
  },
  read: (input) => {
    const kind = input.byte()
    if (kind === nothing) return null
    if (kind === positive) return input.number()
    if (kind === negative) return -input.number()
    if (kind === text) return decoder.decode(input.bytes())
    if (kind === blob) return new Uint8Array(input.bytes())
    if (kind !== real && kind !== large) return malformed("a value is unknown")
    for (let i = 0; i < 8; i++) eight.setUint8(i, input.byte())
    return kind === real ? eight.getFloat64(0) : eight.getBigInt64(0)
  }
}
