/**
 * Converts times to and from their form in a snapshot. Effect's arithmetic can give a `DateTime`
 * any number of milliseconds, but SchemaBinary restores only whole ones within the range of a
 * `Date`. Other times are *irregular*.
 *
 * ```
 * time = bytes of SchemaBinary
 *      | [milliseconds] | [milliseconds, offset or name of the zone]      if it is irregular
 * ```
 *
 * Irregular times need no feature level, because no earlier release of Titan could store and
 * restore them. Regular ones must keep their bytes, which those releases read and compare.
 */
import * as DateTime from "effect/DateTime"
import type * as Schema from "effect/Schema"
import { codec } from "../encoding/ValueCodec.ts"
import { type Compiler, type Convert, expected, type Run, type Scalar } from "./Conversion.ts"

export type Irregular = readonly [ms: number, zone?: number | string]

const dateMsMax = 8.64e15

const hourMs = 3_600_000

/**
 * Returns true if a time is within the range that Effect's constructors accept. The range of a
 * zoned time is narrower than that of a `Date`, to leave room for offsets from -12 to +14 hours.
 */
const isInRange = ({ _tag, epochMilliseconds: ms }: DateTime.DateTime): boolean =>
  _tag === "Utc" ? Math.abs(ms) <= dateMsMax : ms >= 12 * hourMs - dateMsMax && ms <= dateMsMax - 14 * hourMs

export const toIrregular = (time: DateTime.DateTime): Irregular => {
  if (time._tag === "Utc") return [time.epochMilliseconds]
  return [time.epochMilliseconds, time.zone._tag === "Named" ? time.zone.id : time.zone.offset]
}

export const fromIrregular = ([ms, zone]: Irregular): DateTime.DateTime => {
  // Set the milliseconds by mapping, because Effect's constructors would round or refuse them.
  const utc = DateTime.mapEpochMillis(DateTime.makeUnsafe(0), () => ms)
  if (zone === undefined) return utc
  return typeof zone === "string" ? DateTime.setZoneNamedUnsafe(utc, zone) : DateTime.setZoneOffset(utc, zone)
}

/**
 * True for a time that the conversion `dateTime` may not restore exactly: its milliseconds are
 * `-0`, or its zone's offset is not a 32-bit integer.
 */
export const isRounded = (value: unknown): value is DateTime.DateTime => {
  if (!DateTime.isDateTime(value)) return false
  const [ms, zone] = toIrregular(value)
  return Object.is(ms, -0) || (typeof zone === "number" && !Object.is(zone, zone | 0))
}

export const dateTime = (schema: Schema.Codec<DateTime.DateTime, unknown>, isSorted: boolean): Scalar => {
  const regular = codec(schema)
  return {
    encode: (time: DateTime.DateTime, run: Run) => {
      // With `isSorted`, the bytes are only hashed and never restored, so the range doesn't matter
      // there. A time with whole milliseconds must keep the bytes that Titan 0.4.0 hashes for it.
      if (Number.isInteger(time.epochMilliseconds) && (isSorted || isInRange(time))) return regular.encode(time)
      run.hasIrregularTimes = true
      return toIrregular(time)
    },
    decode: (stored: Uint8Array | Irregular) =>
      stored instanceof Uint8Array ? regular.decode(stored) : fromIrregular(stored)
  }
}

/** Converts a time zone with an offset that Effect's schema can't encode, such as a fraction. */
export const offset = ({ isWriting }: Compiler): Convert => (value, run) => {
  if (!isWriting) return DateTime.zoneMakeOffset(Number(value))
  if (!DateTime.isTimeZoneOffset(value)) return expected("an offset")
  run.hasIrregularTimes = true
  return value.offset
}
