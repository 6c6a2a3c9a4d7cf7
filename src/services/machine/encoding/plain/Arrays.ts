/**
 * Returns the source that writes and reads arrays as Effect's SchemaBinary does. A *row* is a
 * struct in an array, and a *cell* is one of its fields.
 *
 * ```
 * array   = count · item …
 * item    = integer | boolean | time | length · row | length · value
 * numbers = count · (0 · f64 … | 1 · signed varint … | 2 · varint(16 × signed digits + places) …)
 * row     = 0 · (hash of the name · cell) … | number of an earlier set of fields · cell …
 * cell    = 2 × length · value | 2 × index of an earlier text of this field + 1
 * ```
 */
import * as Parts from "./Parts.ts"
import { type Coder, declined, type Part, readCode } from "./Parts.ts"
import * as Scalars from "./Scalars.ts"
import { type Code, joined, js } from "./Source.ts"
import { beginObject, type Field, isNext, readObject, writeHead } from "./Structs.ts"

/** Runs `read` for `count` items. Every item must take at least one byte. */
const readItems = (read: Code): Code => js`
  const items = [];
  while (items.length < count) {
    if (at >= end) return ${declined};
    ${read}
    items.push(value);
  }
  value = items;`

const beginArray: Coder = {
  write: js`
    if (!Array.isArray(value) || value.length > bytes.length) return -1;
    const items = value;
    const count = items.length;
    at = ${Scalars.writeVarint}(bytes, at, count);`,
  read: js`let count; { ${readCode} count = code; }`
}

const writeItems = (write: Code): Code => js`for (let i = 0; i < count; i++) {
  if (at > bytes.length) return -1;
  value = items[i];
  ${write}
}`

/** Writes no length before an item, so the coder `item` must find the end of an item by itself. */
export const array = (item: Coder): Coder => ({
  write: js`{ ${beginArray.write} ${writeItems(item.write)} }`,
  read: js`{ ${beginArray.read} ${readItems(item.read)} }`
})

export const integer = ({ field, write }: Part): Coder => ({
  write,
  read: js`{ const form = ${Parts.forms.integer}; ${field.read} }`
})

const isOrdinary = (value: unknown): boolean => Number.isFinite(value) && !Object.is(value, -0)

/** Returns the first of the forms 1, 2 and 0 that fits all numbers, or -1 to decline. */
const formOf = (items: ReadonlyArray<number>): number => {
  for (let i = 0; i < items.length; i++) if (!isOrdinary(items[i])) return -1
  if (items.every(Scalars.isShortInteger)) return 1
  return items.every((item) => Scalars.placesOf(item) !== -1) ? 2 : 0
}

const toDecimal = (value: number): number => {
  const places = Scalars.placesOf(value)
  return 16 * Scalars.toSigned(Math.round(value * Scalars.powerOfTen(places))) + places
}

const fromDecimal = (code: number): number => Scalars.fromSigned(Math.floor(code / 16)) / Scalars.powerOfTen(code & 15)

/** Returns the coder for an array of numbers. Every number must meet the `conditions`. */
export const numbers = (conditions: ReadonlyArray<Code>): Coder => {
  const item = Parts.checking({
    write: js`
      if (form === 0) at = ${Scalars.writeFloat}(bytes, at, value);
      else at = ${Scalars.writeVarint}(bytes, at, form === 1 ? ${Scalars.toSigned}(value) : ${toDecimal}(value));`,
    read: js`
      if (form === 0) { value = ${Scalars.readFloat}(bytes, at); at += 8; }
      else { ${readCode} value = form === 1 ? ${Scalars.fromSigned}(code) : ${fromDecimal}(code); }
      if (!${isOrdinary}(value)) return ${declined};`
  }, conditions)
  return {
    write: js`${beginArray.write}
      const form = ${formOf}(items);
      if (form < 0) return -1;
      bytes[at++] = form;
      ${writeItems(item.write)}`,
    read: js`${beginArray.read}
      const form = bytes[at++];
      if (form > 2) return ${declined};
      ${readItems(item.read)}`
  }
}

/** The texts that a field has had in the earlier rows of an array. */
class EarlierTexts {
  readonly #indices = new Map<unknown, number>()
  #hasRepeats = false

  /** Returns the index of a repeated text. Otherwise remembers the text, and returns -1. */
  indexOf(text: unknown): number {
    // Effect stops looking once it has seen more than 64 different texts without any repeat.
    if (!this.#hasRepeats && this.#indices.size > 64) return -1
    const index = this.#indices.get(text)
    if (index === undefined) this.#indices.set(text, this.#indices.size)
    else this.#hasRepeats = true
    return index ?? -1
  }
}

/** Returns the coder for text in the field `i` of rows. A repeat becomes a back reference. */
export const repeatedText = (text: Part, i: number): Coder => {
  const { read, write } = Parts.withLength(text, 2)
  return {
    write: js`{
      const index = (texts${i} ??= new ${EarlierTexts}()).indexOf(value);
      if (index >= 0) at = ${Scalars.writeVarint}(bytes, at, 2 * index + 1);
      else ${write}
    }`,
    read: js`if (bytes[at] & 1) {
      ${readCode}
      if ((value = texts${i}?.[(code - 1) / 2]) === undefined) return ${declined};
    } else {
      ${read}
      (texts${i} ??= []).push(value);
    }`
  }
}

/**
 * The most fields that a row may have. A row has one bit for each field, to say whether it is
 * present. Effect uses another format for structs with more fields.
 */
export const fieldsMax = 30

const readCell = ({ coder, head }: Field, i: number): [Code, Code] => [
  js`number === 0 ? ${isNext(head, 0)} : set & ${1 << i}`,
  js`if (number === 0) { at += ${head.length}; set |= ${1 << i}; } ${coder.read}`
]

/** Returns the coder for one struct within `rows`. `fields` must be in their encoded order. */
export const row = (fields: ReadonlyArray<Field>, keys: ReadonlyArray<string>): Coder => {
  const bits = fields.map(({ name }, i) => js`if (${name} in object) set |= ${1 << i};`)
  const writes = fields.map(({ coder, head, name }, i) => js`if (set & ${1 << i}) {
      if (number === 0) { ${writeHead(head)} }
      value = object[${name}];
      ${coder.write}
    }`)
  return {
    write: js`${beginObject(fields)}
      let set = 0;
      ${joined(bits)}
      const number = set === sets[0] ? 1 : sets.indexOf(set) + 1;
      at = ${Scalars.writeVarint}(bytes, at, number);
      if (number === 0) sets.push(set);
      ${joined(writes)}`,
    read: js`${readCode}
      const number = code;
      if (number > sets.length) return ${declined};
      let set = number === 0 ? 0 : sets[number - 1];
      ${readObject(fields, readCell, keys)}
      if (number === 0) sets.push(set);`
  }
}

/** Returns the coder for an array of rows with `width` fields, and declares what they remember. */
export const rows = (item: Coder, width: number): Coder => {
  const earlier = js`const sets = []; ${joined(Array.from({ length: width }, (_, i) => js`let texts${i};`))}`
  const { read, write } = array(Parts.withLength(item))
  return { write: js`${earlier} ${write}`, read: js`${earlier} ${read}` }
}
