/**
 * Writes and reads values as Effect's SchemaBinary does, for the fast codec of simple (*plain*)
 * schemas in `PlainCodec.ts`. A *part* is the coder for one type, such as text or a struct.
 *
 * ```
 * struct = field …                                      ordered by the hashes of the names
 * field  = varint(8 × hash of the name + form) · (number | nothing | length · value)
 * union  = kind · value | 10 · hash of the tag u32 · struct without the tag
 * number = signed varint | signed varint · decimal places | f64
 * time   = milliseconds i64
 * option = 0 | 1 · value
 * ```
 */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import { isObject } from "effect/Predicate"
import type { Reader, Writer } from "./Cursor.ts"

/**
 * Returned for a value or for bytes that this codec doesn't handle. The caller then uses Effect's
 * codec.
 */
export const declined: unique symbol = Symbol("declined")

export const forms = { sized: 0, integer: 1, float: 2, false: 3, true: 4, decimal: 5 } as const

/** The numbers that identify the types of values, so that a union can tell its members apart. */
export const kinds = {
  none: -1,
  boolean: 1,
  null: 2,
  undefined: 3,
  number: 4,
  string: 5,
  time: 8,
  struct: 9,
  tagged: 10,
  array: 11,
  option: 12
}

export interface Coder {
  /** Returns false if this codec doesn't handle the value (see `declined`). */
  readonly write: (writer: Writer, value: unknown) => boolean
  /** Reads a value that must not extend past `end`. The caller checks where the value ended. */
  readonly read: (reader: Reader, end: number) => unknown
}

export interface Part extends Coder {
  readonly kind: number
  /** Writes the value as a field of a struct, and returns which of `forms` it has used. */
  readonly writeField: (writer: Writer, value: unknown) => number | typeof declined
  readonly readField: (reader: Reader, form: number, end: number) => unknown
}

export type Check = (value: unknown) => boolean

/** Returns a part whose value is preceded by its length when it is a field of a struct. */
export const sized = (kind: number, write: Part["write"], read: Part["read"]): Part => ({
  kind,
  write,
  read,
  writeField: (writer, value) => {
    const place = writer.beginSized()
    if (!write(writer, value)) return declined
    writer.endSized(place)
    return forms.sized
  },
  readField: (reader, form, outerEnd) => {
    const end = reader.varint() + reader.at
    const value = form === forms.sized && end <= outerEnd ? read(reader, end) : declined
    return reader.at === end ? value : declined
  }
})

export const declining: Part = sized(kinds.none, () => false, () => declined)

export const constant = (kind: number, only: null | undefined): Part =>
  sized(kind, (_, value) => value === only, () => only)

export const string = (passes: Check): Part =>
  sized(
    kinds.string,
    (writer, value) => typeof value === "string" && writer.text(value) && passes(value),
    (reader, end) => {
      const value = reader.text(end)
      return passes(value) ? value : declined
    }
  )

export const boolean = (passes: Check): Part => {
  const fromBit = (bit: number): unknown => (bit === 0 || bit === 1) && passes(bit === 1) ? bit === 1 : declined
  return {
    kind: kinds.boolean,
    write: (writer, value) => {
      writer.byte(value === true ? 1 : 0)
      return typeof value === "boolean" && passes(value)
    },
    read: (reader) => fromBit(reader.byte()),
    writeField: (_, value) => typeof value === "boolean" && passes(value) ? forms.false + Number(value) : declined,
    readField: (_, form) => fromBit(form - forms.false)
  }
}

const powersOfTen = [1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8]

const isFraction = (value: number): boolean => Number.isFinite(value) && !Number.isInteger(value)

export const powerOfTen = (places: number): number => powersOfTen[places] ?? NaN

/** Returns the decimal places of a number, or -1 if it has too many digits. */
export const placesOf = (value: number): number => {
  for (let places = 0; places < powersOfTen.length; places++) {
    const digits = Math.round(value * powerOfTen(places))
    if (Math.abs(digits) < 2 ** 41 && digits / powerOfTen(places) === value) return places
  }
  return -1
}

const writeFraction = (writer: Writer, value: number): number => {
  const places = placesOf(value)
  if (places === -1) {
    writer.float(value)
    return forms.float
  }
  writer.signed(Math.round(value * powerOfTen(places)))
  writer.byte(places)
  return forms.decimal
}

/**
 * Returns the part for a number. `isBare` is true if its schema has no checks. An integer beyond 48
 * bits is then written as a float. With checks, Effect may choose other bytes for such an integer,
 * so it is declined.
 */
export const number = (passes: Check, isBare = false): Part => {
  const isLarge = (value: number): boolean => isBare && Number.isInteger(value) && Math.abs(value) >= 2 ** 48
  const integer = (value: number): unknown => Number.isInteger(value) && passes(value) ? value : declined
  const fraction = (value: number): unknown => isFraction(value) && passes(value) ? value : declined
  const float = (value: number): unknown => isLarge(value) ? value : fraction(value)
  const decimal = (digits: number, places: number): unknown => fraction(digits / powerOfTen(places))
  const writeField: Part["writeField"] = (writer, value) => {
    if (typeof value !== "number" || !passes(value)) return declined
    if (isFraction(value) || isLarge(value)) return writeFraction(writer, value)
    if (Number.isNaN(value) || Math.abs(value) >= 2 ** 48 || Object.is(value, -0)) return declined
    writer.signed(value)
    return forms.integer
  }
  return {
    kind: kinds.number,
    write: (writer, value) => writeField(writer, value) !== declined,
    read: (reader, end) => {
      if (end - reader.at === 8) return float(reader.float())
      const digits = reader.signed()
      return reader.at === end ? integer(digits) : decimal(digits, reader.byte())
    },
    writeField,
    readField: (reader, form) => {
      if (form === forms.integer) return integer(reader.signed())
      if (form === forms.decimal) return decimal(reader.signed(), reader.byte())
      return form === forms.float ? float(reader.float()) : declined
    }
  }
}

/** Returns true for the milliseconds that a `Date` can hold. */
const isTime = (ms: number): boolean => Number.isInteger(ms) && Math.abs(ms) <= 8.64e15

const time = (msOf: (value: unknown) => number, make: (ms: number) => unknown): Part =>
  sized(kinds.time, (writer, value) => {
    const ms = msOf(value)
    writer.int32(ms)
    writer.int32(Math.floor(ms / 2 ** 32))
    return isTime(ms)
  }, (reader) => {
    const ms = (reader.int32() >>> 0) + reader.int32() * 2 ** 32
    return isTime(ms) ? make(ms) : declined
  })

export const date: Part = time((value) => value instanceof Date ? value.getTime() : NaN, (ms) => new Date(ms))

export const dateTimeUtc: Part = time(
  (value) => DateTime.isDateTime(value) && DateTime.isUtc(value) ? value.epochMilliseconds : NaN,
  (ms) => DateTime.makeUnsafe(ms)
)

export const option = (part: Part): Part =>
  sized(kinds.option, (writer, value) => {
    if (!Option.isOption(value)) return false
    writer.byte(Number(Option.isSome(value)))
    return Option.isNone(value) || part.write(writer, value.value)
  }, (reader, end) => {
    const side = reader.byte()
    if (side === 0) return Option.none()
    const value = side === 1 && reader.at <= end ? part.read(reader, end) : declined
    return value === declined ? declined : Option.some(value)
  })

export interface Field<P = Part> {
  readonly name: string
  /** The bytes that begin the field. The bits that say which of `forms` it uses are left at 0. */
  readonly head: Uint8Array
  readonly isOptional: boolean
  readonly part: P
}

/**
 * The field that selects a member of a union. It is not written with the struct's other fields,
 * because the union writes its hash.
 */
export interface Tag {
  readonly name: string
  readonly literal: string | number | boolean
}

const writeFields = (writer: Writer, fields: ReadonlyArray<Field>, value: unknown): boolean => {
  if (!isObject(value)) return false
  for (let i = 0; i < fields.length; i++) {
    const { head, isOptional, name, part } = fields[i] as Field
    if (!Object.hasOwn(value, name)) {
      // Decline an inherited field, because Effect has its own rules for those.
      if (isOptional && !(name in value)) continue
      return false
    }
    const place = writer.at
    writer.bytes(head)
    const form = part.writeField(writer, value[name])
    if (form === declined) return false
    writer.setBits(place, form)
  }
  return true
}

export const absent: unique symbol = Symbol("absent")

const readNext = (reader: Reader, { head, isOptional, part }: Field, end: number): unknown => {
  const { at, bytes } = reader
  if (!reader.skip(head, 7, end)) return isOptional ? absent : declined
  return part.readField(reader, (bytes[at] as number) & 7, end)
}

export const objectOf = (keys: ReadonlyArray<string>, values: ReadonlyArray<unknown>): object => {
  const object: Record<string, unknown> = {}
  for (let i = 0; i < keys.length; i++) {
    const key = keys[i] as string
    const value = values[i]
    if (value === absent) continue
    // V8 stores a property faster if its name is a constant. Every reply of a procedure has the
    // keys `_tag` and `value`.
    if (key === "_tag") object["_tag"] = value
    else if (key === "value") object["value"] = value
    else object[key] = value
  }
  return object
}

/** `fields` are in encoded order. `keys` are in the order of the decoded object. */
export const struct = (fields: ReadonlyArray<Field>, keys: ReadonlyArray<string>, tag: Tag | undefined): Part => {
  const places = fields.map(({ name }) => keys.indexOf(name))
  // No plain schema is recursive, so all calls can share this array.
  const values: Array<unknown> = keys.map((key) => key === tag?.name ? tag.literal : absent)
  return sized(kinds.struct, (writer, value) => writeFields(writer, fields, value), (reader, end) => {
    for (let i = 0; i < fields.length; i++) {
      const value = readNext(reader, fields[i] as Field, end)
      if (value === declined) return declined
      values[places[i] as number] = value
    }
    return objectOf(keys, values)
  })
}

export interface Variant {
  readonly tag: Tag
  readonly hash: number
  readonly part: Part
}

/**
 * Returns the part for a union of tagged structs (`variants`) and other members (`others`). All
 * variants must use the same field as their tag, and no two of `others` may have the same `kind`.
 */
export const union = (variants: ReadonlyArray<Variant>, others: ReadonlyArray<Part>): Part => {
  const key = variants[0]?.tag.name
  const byLiteral = new Map<unknown, Variant>(variants.map((variant) => [variant.tag.literal, variant]))
  const byHash = new Map(variants.map(({ hash, part }) => [hash | 0, part]))
  const byKind = new Map(others.map((part) => [part.kind, part]))
  const write: Part["write"] = (writer, value) => {
    const variant = key !== undefined && isObject(value) && Object.hasOwn(value, key)
      ? byLiteral.get(value[key])
      : undefined
    if (variant !== undefined) {
      writer.byte(kinds.tagged)
      writer.int32(variant.hash)
      return variant.part.write(writer, value)
    }
    const { at } = writer
    for (const part of others) {
      writer.at = at
      writer.byte(part.kind)
      if (part.write(writer, value)) return true
    }
    return false
  }
  return sized(kinds.none, write, (reader, end) => {
    const kind = reader.byte()
    const part = kind === kinds.tagged ? byHash.get(reader.int32()) : byKind.get(kind)
    return part === undefined || reader.at > end ? declined : part.read(reader, end)
  })
}
