/**
 * Returns the source that writes and reads structs and records as Effect's SchemaBinary does.
 *
 * ```
 * struct = (varint(8 × hash of the name + form) · field) …              ordered by the hashes
 * record = nothing | 0 · length · (varint(8 × length + form) · key · field) …   ordered by the keys
 * field  = number | nothing | length · value
 * ```
 */
import * as Arr from "effect/Array"
import { type Coder, declined, forms, isObject, readCode, type Tag, withLength } from "./Parts.ts"
import * as Scalars from "./Scalars.ts"
import { type Code, joined, js } from "./Source.ts"

export interface Field {
  readonly name: string
  /** The bytes that begin the field. The bits that say which of `forms` it uses are left at 0. */
  readonly head: ReadonlyArray<number>
  readonly isOptional: boolean
  readonly coder: Coder
}

export const writeHead = (head: ReadonlyArray<number>): Code =>
  js`${joined(head.map((byte, i) => js`bytes[at + ${i}] = ${byte};`))} at += ${head.length};`

/** The condition that `head` is next. It ignores the bits `freeBits` of the first byte. */
export const isNext = (head: ReadonlyArray<number>, freeBits: number): Code => {
  const equal = head.map((byte, i) => js`(bytes[at + ${i}] & ${i === 0 ? ~freeBits : ~0}) === ${byte}`)
  return js`at + ${head.length} <= end && ${joined(equal, " && ")}`
}

/** Splits many statements into inner functions, because V8 doesn't optimize very long ones. */
const grouped = (statements: ReadonlyArray<Code>, failure: -1 | typeof declined): Code => {
  const call = (some: ReadonlyArray<Code>): Code =>
    js`if ((() => { ${joined(some)} })() === ${failure}) return ${failure};`
  return joined(statements.length <= 64 ? statements : Arr.chunksOf(statements, 32).map(call))
}

/**
 * Sets `object` to the value. Declines it if a required field is missing, or if it inherits a
 * field, because Effect has its own rules for those. V8 answers `in` much faster than `hasOwn`.
 */
export const beginObject = (fields: ReadonlyArray<Pick<Field, "name" | "isOptional">>): Code => {
  const required = fields.flatMap(({ isOptional, name }) => isOptional ? [] : js`if (!(${name} in object)) return -1;`)
  const own = fields.map(({ name }) => js`if (${name} in parent && !Object.hasOwn(object, ${name})) return -1;`)
  return js`
    if (!(${isObject})) return -1;
    const object = value;
    ${grouped(required, -1)}
    const parent = Object.getPrototypeOf(object) ?? Object.prototype;
    ${grouped(own, -1)}`
}

const absent: unique symbol = Symbol("absent")

/**
 * Reads the fields, and sets `value` to an object that has them in the order of `keys`. No key may
 * be `__proto__`, which would set the prototype. `reads` has, for each field, the condition that it
 * is present, and the statements that read it.
 */
export const readObject = (
  fields: ReadonlyArray<Field>,
  reads: (field: Field, i: number) => readonly [isPresent: Code, read: Code],
  keys: ReadonlyArray<string>,
  tag?: Tag
): Code => {
  const statements = fields.map((field, i) => {
    const [isPresent, read] = reads(field, i)
    return js`if (${isPresent}) { ${read} field${i} = value; } else if (${!field.isOptional}) return ${declined};`
  })
  const indices = new Map(fields.map(({ name }, i) => [name, i]))
  const valueOf = (key: string): Code => key === tag?.name ? js`${tag.literal}` : js`field${indices.get(key)}`
  const [fixed, later] = Arr.splitWhere(keys, (key) => fields[indices.get(key) ?? -1]?.isOptional === true)
  return js`
    ${joined(fields.map((_, i) => js`let field${i} = ${absent};`))}
    ${grouped(statements, declined)}
    value = { ${joined(fixed.map((key) => js`${key}: ${valueOf(key)}`), ", ")} };
    ${joined(later.map((key) => js`if (${valueOf(key)} !== ${absent}) value[${key}] = ${valueOf(key)};`))}`
}

const writeField = ({ coder, head, isOptional, name }: Field): Code => js`
  if (${!isOptional} || ${name} in object) {
    const first = at;
    let form = ${forms.sized};
    ${writeHead(head)}
    value = object[${name}];
    ${coder.write}
    bytes[first] = ${head[0]} | form;
  }`

const readField = ({ coder, head }: Field): [Code, Code] => [
  isNext(head, 7),
  js`const form = bytes[at] & 7; at += ${head.length}; ${coder.read}`
]

/** `fields` are in encoded order. `keys` are in the order of the decoded object. */
export const struct = (fields: ReadonlyArray<Field>, keys: ReadonlyArray<string>, tag: Tag | undefined): Coder => {
  const read = readObject(fields, readField, keys, tag)
  const all = tag === undefined ? fields : [...fields, { name: tag.name, isOptional: false }]
  return { write: js`${beginObject(all)} ${grouped(fields.map(writeField), -1)}`, read }
}

const isAscii = (key: string): boolean => /^[^\u0080-\uffff]*$/.test(key)

/** Declines keys beyond ASCII, whose order in UTF-8 may differ, and keys such as `__proto__`. */
export const record = (field: Coder): Coder => {
  const entries = withLength({
    write: js`for (const key of keys) {
      if (key in Object.prototype || !${isAscii}(key)) return -1;
      const first = at;
      let form = ${forms.sized};
      at = ${Scalars.writeText}(bytes, ${Scalars.writeVarint}(bytes, at, 8 * key.length), key);
      if (at < 0) return -1;
      value = object[key];
      ${field.write}
      bytes[first] |= form;
    }`,
    read: js`while (at < end) {
      ${readCode}
      const form = code & 7;
      const start = at;
      if ((at += (code - form) / 8) > end) return ${declined};
      const key = ${Scalars.readText}(bytes, start, at);
      if (key in object) return ${declined};
      ${field.read}
      object[key] = value;
    }`
  })
  return {
    write: js`${beginObject([])}
      if (parent !== Object.prototype) return -1;
      const keys = Object.keys(object).sort();
      if (keys.length > 0) { bytes[at++] = 0; ${entries.write} }`,
    read: js`
      const object = {};
      if (at < end && bytes[at] === 0) { at++; ${entries.read} }
      value = object;`
  }
}
