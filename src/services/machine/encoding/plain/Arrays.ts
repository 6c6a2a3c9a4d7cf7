/**
 * Writes and reads arrays as Effect's SchemaBinary does, for the fast codec of simple (*plain*)
 * schemas in `PlainCodec.ts`. A *row* is a struct in an array, and a *cell* is one of its fields.
 *
 * ```
 * array   = count · item …
 * item    = integer | boolean | time | length · row | length · value
 * numbers = count · (0 · f64 … | 1 · signed varint … | 2 · varint(16 × signed digits + places) …)
 * row     = 0 · (hash of the name · cell) … | number of an earlier set of fields · cell …
 * cell    = 2 × length · value | 2 × index of an earlier text of this field + 1
 * ```
 */
import { isObject } from "effect/Predicate"
import { bytesMax, fromSigned, type Reader, toSigned, type Writer } from "./Cursor.ts"
import * as Parts from "./Parts.ts"
import { absent, type Check, type Coder, declined, type Part } from "./Parts.ts"

/**
 * Returns the coder for an array. It writes no length before an item, so the coder `item` must find
 * the end of an item by itself, and must use at least one byte for each item.
 */
export const array = (item: Coder, passes: Check): Part =>
  Parts.sized(Parts.kinds.array, (writer, value) => {
    if (!Array.isArray(value) || value.length > bytesMax) return false
    writer.varint(value.length)
    for (let i = 0; i < value.length; i++) if (writer.at > bytesMax || !item.write(writer, value[i])) return false
    return passes(value)
  }, (reader, end) => readItems(reader, end, reader.varint(), item.read, passes))

const readItems = (reader: Reader, end: number, count: number, read: Coder["read"], passes: Check): unknown => {
  const items: Array<unknown> = []
  while (items.length < count && reader.at < end) {
    const item = read(reader, end)
    if (item === declined) return declined
    items.push(item)
  }
  return items.length === count && passes(items) ? items : declined
}

export const integer = ({ readField, write }: Part): Coder => ({
  write,
  read: (reader, end) => readField(reader, Parts.forms.integer, end)
})

/**
 * Returns a coder that writes a value's length, multiplied by `factor`, before the value. A factor
 * of 2 leaves the lowest bit free, which `repeatedText` uses to mark a back reference.
 */
export const withLength = ({ read, write }: Coder, factor: 1 | 2): Coder => ({
  write: (writer, value) => {
    const place = writer.beginSized()
    if (!write(writer, value)) return false
    writer.endSized(place, factor)
    return true
  },
  read: (reader, outerEnd) => {
    const end = reader.varint() / factor + reader.at
    const value = Number.isInteger(end) && end <= outerEnd ? read(reader, end) : declined
    return reader.at === end ? value : declined
  }
})

interface NumberForm {
  readonly fits: (value: number) => boolean
  readonly write: (writer: Writer, value: number) => void
  readonly read: (reader: Reader) => number
}

/** The ways to write an array of numbers. An array uses the first one that fits all its numbers. */
const numberForms = new Map<number, NumberForm>([
  [1, {
    fits: (value) => Number.isInteger(value) && Math.abs(value) < 2 ** 48,
    write: (writer, value) => writer.signed(value),
    read: (reader) => reader.signed()
  }],
  [2, {
    fits: (value) => Parts.placesOf(value) !== -1,
    write: (writer, value) => {
      const places = Parts.placesOf(value)
      writer.varint(16 * toSigned(Math.round(value * Parts.powerOfTen(places))) + places)
    },
    read: (reader) => {
      const code = reader.varint()
      return fromSigned(Math.floor(code / 16)) / Parts.powerOfTen(code & 15)
    }
  }],
  [0, { fits: () => true, write: (writer, value) => writer.float(value), read: (reader) => reader.float() }]
])

export const numbers = (itemPasses: Check, passes: Check): Part => {
  const isItem: Check = (item) => Number.isFinite(item) && !Object.is(item, -0) && itemPasses(item)
  return Parts.sized(Parts.kinds.array, (writer, value) => {
    if (!Array.isArray(value) || value.length > bytesMax) return false
    for (let i = 0; i < value.length; i++) if (!isItem(value[i])) return false
    writer.varint(value.length)
    for (const [byte, { fits, write }] of numberForms) {
      if (!value.every(fits)) continue
      writer.byte(byte)
      for (let i = 0; i < value.length; i++) write(writer, value[i])
      break
    }
    return passes(value)
  }, (reader, end) => {
    const count = reader.varint()
    const form = numberForms.get(reader.byte())
    if (form === undefined) return declined
    return readItems(reader, end, count, () => {
      const item = form.read(reader)
      return isItem(item) ? item : declined
    }, passes)
  })
}

/**
 * A coder for *rows*, the structs in an array. It remembers the earlier rows of the array, so call
 * `reset` before each array. One instance can serve all arrays of its schema: no plain schema is
 * recursive, so none of these arrays contains another.
 */
export interface RowCoder extends Coder {
  readonly reset: () => void
}

/**
 * Effect stops looking for repeated texts in a field once it has seen more than this many different
 * ones without any repeat.
 */
const differentTextsMax = 64

/**
 * The most different texts that are remembered for a field, because the search for a repeat is
 * linear. An array with more is left to Effect's codec.
 */
const textsMax = 256

/** Returns the coder for a text field of rows. It writes a repeated text as a back reference. */
export const repeatedText = (text: Part): RowCoder => {
  const cell = withLength(text, 2)
  let texts: Array<unknown> = []
  let hasRepeats = false
  return {
    reset: () => {
      texts = []
      hasRepeats = false
    },
    write: (writer, value) => {
      if (!hasRepeats && texts.length > differentTextsMax) return cell.write(writer, value)
      const index = texts.indexOf(value)
      if (index === -1) return texts.push(value) <= textsMax && cell.write(writer, value)
      hasRepeats = true
      writer.varint(2 * index + 1)
      return true
    },
    read: (reader, end) => {
      if (((reader.bytes[reader.at] ?? 0) & 1) === 1) return texts[(reader.varint() - 1) / 2] ?? declined
      const value = cell.read(reader, end)
      texts.push(value)
      return value
    }
  }
}

/**
 * The most fields that a row (a struct in an array) may have. A row has one bit for each field, to
 * say whether it is present. Effect uses another format for structs with more fields.
 */
export const fieldsMax = 30

/** Returns the coder for the structs in an array. `fields` must be in their encoded order. */
export const row = (fields: ReadonlyArray<Parts.Field<RowCoder>>, keys: ReadonlyArray<string>): RowCoder => {
  const places = fields.map(({ name }) => keys.indexOf(name))
  const values: Array<unknown> = keys.map(() => absent)
  let sets: Array<number> = []
  return {
    reset: () => {
      sets = []
      for (const { part } of fields) part.reset()
    },
    write: (writer, value) => {
      if (!isObject(value)) return false
      let set = 0
      for (let i = 0; i < fields.length; i++) {
        const { isOptional, name } = fields[i] as Parts.Field<RowCoder>
        if (Object.hasOwn(value, name)) set |= 1 << i
        else if (!isOptional || name in value) return false
      }
      const number = sets.indexOf(set) + 1
      writer.varint(number)
      if (number === 0) sets.push(set)
      for (let i = 0; i < fields.length; i++) {
        const { head, name, part } = fields[i] as Parts.Field<RowCoder>
        if ((set & 1 << i) === 0) continue
        if (number === 0) writer.bytes(head)
        if (!part.write(writer, value[name])) return false
      }
      return true
    },
    read: (reader, end) => {
      const number = reader.varint()
      let set = number === 0 ? 0 : sets[number - 1]
      if (set === undefined) return declined
      for (let i = 0; i < fields.length; i++) {
        const { head, isOptional, part } = fields[i] as Parts.Field<RowCoder>
        if (number === 0 && reader.skip(head, 0, end)) set |= 1 << i
        const value = (set & 1 << i) === 0 ? absent : part.read(reader, end)
        if (value === declined || (value === absent && !isOptional)) return declined
        values[places[i] as number] = value
      }
      if (number === 0) sets.push(set)
      return Parts.objectOf(keys, values)
    }
  }
}

export const rows = (item: RowCoder, passes: Check): Part => {
  const { kind, read, write } = array(withLength(item, 1), passes)
  return Parts.sized(kind, (writer, value) => {
    item.reset()
    return write(writer, value)
  }, (reader, end) => {
    item.reset()
    return read(reader, end)
  })
}
