/**
 * Returns the source that writes and reads values as Effect's SchemaBinary does. A *part* is the
 * source for one type, such as text or a struct.
 *
 * ```
 * union  = kind · value | 10 · hash of the tag u32 · struct without the tag
 * number = signed varint | signed varint · decimal places | f64
 * time   = milliseconds i64
 * option = 0 | 1 · value
 * ```
 */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as Scalars from "./Scalars.ts"
import { type Code, evaluate, joined, js } from "./Source.ts"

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
  bytes: 6,
  time: 8,
  struct: 9,
  tagged: 10,
  array: 11,
  option: 12
}

/** Statements that use the variables `bytes`, `at` and `value`, and move `at` past the value. */
export interface Coder {
  /** Writes `value`, and may overwrite that variable. Returns -1 to decline. */
  readonly write: Code
  /** Sets `value`, or returns `declined`. The caller checks that `at` has not passed `end`. */
  readonly read: Code
}

export interface Part extends Coder {
  readonly kind: number
  /** The coder for a field of a struct. The variable `form` says which of `forms` it has. */
  readonly field: Coder
}

/** A compiled coder. Both functions may also throw to decline. */
export interface Functions {
  /** Returns the end of the value, or -1. */
  readonly write: (bytes: Uint8Array, at: number, value: unknown) => number
  /** Returns the value that fills the range, or `declined`. */
  readonly read: (bytes: Uint8Array, at: number, end: number) => unknown
}

export const functionsOf = ({ read, write }: Coder): Functions =>
  evaluate(js`{
    write(bytes, at, value) { ${write}; return at },
    read(bytes, at, end) { let value; ${read}; return at === end ? value : ${declined} }
  }`)

/** Returns functions that are generated when one of them is first called. */
export const lazily = (coder: () => Coder): Functions => {
  const generate = (): Functions => Object.assign(functions, functionsOf(coder()))
  const functions: Functions = {
    write: (bytes, at, value) => generate().write(bytes, at, value),
    read: (bytes, at, end) => generate().read(bytes, at, end)
  }
  return functions
}

/** Returns a coder that calls two functions. Its value extends to `end`. */
export const calling = ({ read, write }: Record<keyof Functions, unknown>): Coder => ({
  write: js`if ((at = ${write}(bytes, at, value)) < 0) return -1;`,
  read: js`if ((value = ${read}(bytes, at, end)) === ${declined}) return ${declined}; at = end;`
})

/** Reads a varint into the new variable `code`. */
export const readCode: Code = js`
  let code = bytes[at];
  if (code < 0x80) at++;
  else if ((code = ${Scalars.readVarint}(bytes, at)) < 0) return ${declined};
  else at = ${Scalars.varintEnd}(bytes, at);`

/** Runs `read` for a value that must end exactly at `stop`. */
const readUntil = (stop: Code, read: Code): Code => js`{
  const stop = ${stop};
  if (stop > end) return ${declined};
  { const end = stop; ${read} }
  if (at !== stop) return ${declined};
}`

/**
 * Returns a coder that writes a value's length, multiplied by `factor`, before the value. A factor
 * of 2 leaves the lowest bit free, which rows use to mark a back reference.
 */
export const withLength = ({ read, write }: Coder, factor: 1 | 2 = 1): Coder => ({
  write: js`{
    const place = at++;
    ${write}
    const code = (at - place - 1) * ${factor};
    if (code < 0x80) bytes[place] = code;
    else at = ${Scalars.writeLength}(bytes, place, at, code);
  }`,
  read: js`{
    ${readCode}
    ${factor === 1 ? js`` : js`if (code & 1) return ${declined}; code /= 2;`}
    ${readUntil(js`at + code`, read)}
  }`
})

/** Returns a part whose value is preceded by its length when it is a field of a struct. */
export const sized = (kind: number, { read, write }: Coder): Part => {
  const field = withLength({ read, write })
  return {
    kind,
    write,
    read,
    field: { write: field.write, read: js`if (form !== ${forms.sized}) return ${declined}; ${field.read}` }
  }
}

/**
 * Like `sized`, but gives the coder functions of its own. That keeps functions short enough for V8
 * to optimize, and all uses of a schema share them.
 */
export const compiled = (kind: number, coder: Coder): Part => sized(kind, calling(functionsOf(coder)))

/** Returns a coder that declines a valid `value` unless all `conditions` hold. */
export const checking = ({ read, write }: Coder, conditions: ReadonlyArray<Code>): Coder => {
  if (conditions.length === 0) return { read, write }
  const passes = joined(conditions, " && ")
  return {
    write: js`{ const whole = value; ${write} value = whole; if (!(${passes})) return -1; }`,
    read: js`${read} if (!(${passes})) return ${declined};`
  }
}

export const checked = (part: Part, conditions: ReadonlyArray<Code>): Part => ({
  ...checking(part, conditions),
  kind: part.kind,
  field: checking(part.field, conditions)
})

export const declining: Part = sized(kinds.none, { write: js`return -1;`, read: js`return ${declined};` })

export const constant = (kind: number, only: null | undefined): Part =>
  sized(kind, { write: js`if (value !== ${only}) return -1;`, read: js`value = ${only};` })

export const string: Part = sized(kinds.string, {
  write: js`if (typeof value !== "string" || (at = ${Scalars.writeText}(bytes, at, value)) < 0) return -1;`,
  read: js`value = ${Scalars.readText}(bytes, at, end); at = end;`
})

export const byteArray: Part = sized(kinds.bytes, {
  write: js`
    if (!(value instanceof Uint8Array) || at + value.length > bytes.length) return -1;
    bytes.set(value, at);
    at += value.length;`,
  read: js`value = new Uint8Array(bytes.subarray(at, end)); at = end;`
})

/** Stores a boolean in `place`, as the number `forFalse` or the next one. */
const bit = (place: Code, forFalse: number): Coder => ({
  write: js`if (typeof value !== "boolean") return -1; ${place} = value ? ${forFalse + 1} : ${forFalse};`,
  read: js`{
    const code = ${place};
    if (code !== ${forFalse} && code !== ${forFalse + 1}) return ${declined};
    value = code !== ${forFalse};
  }`
})

export const boolean: Part = { ...bit(js`bytes[at++]`, 0), kind: kinds.boolean, field: bit(js`form`, forms.false) }

/** Returns the part for a number. `isBare` is true if its schema has no checks. */
export const number = (isBare: boolean): Part => {
  const write = (onInteger: Code, onFraction: Code): Code => js`if (${Scalars.isShortInteger}(value)) {
      at = ${Scalars.writeVarint}(bytes, at, ${Scalars.toSigned}(value));
      ${onInteger}
    } else {
      const start = at;
      if ((at = ${Scalars.writeFraction}(bytes, at, value, ${isBare})) < 0) return -1;
      ${onFraction}
    }`
  const read = js`
    if ((value = ${Scalars.readNumber}(bytes, at, end, ${isBare})) === undefined) return ${declined};
    at = end;`
  const field: Coder = {
    write: write(js`form = ${forms.integer};`, js`form = at - start === 8 ? ${forms.float} : ${forms.decimal};`),
    read: js`if (form === ${forms.integer}) {
      ${readCode}
      value = ${Scalars.fromSigned}(code);
    } else {
      const length = form === ${forms.float} ? 8 : ${Scalars.varintEnd}(bytes, at) + 1 - at;
      if (form !== (length === 8 ? ${forms.float} : ${forms.decimal})) return ${declined};
      ${readUntil(js`at + length`, read)}
    }`
  }
  return { kind: kinds.number, write: write(js``, js``), read, field }
}

const time = (msOf: (value: unknown) => number, make: (ms: number) => unknown): Part =>
  sized(kinds.time, {
    write: js`if ((at = ${Scalars.writeTime}(bytes, at, ${msOf}(value))) < 0) return -1;`,
    read: js`
      if ((value = ${Scalars.readTime}(bytes, at)) === undefined) return ${declined};
      value = ${make}(value);
      at += 8;`
  })

export const date: Part = time((value) => value instanceof Date ? value.getTime() : NaN, (ms) => new Date(ms))

export const dateTimeUtc: Part = time(
  (value) => DateTime.isDateTime(value) && DateTime.isUtc(value) ? value.epochMilliseconds : NaN,
  (ms) => DateTime.makeUnsafe(ms)
)

export const option = ({ read, write }: Part): Part =>
  compiled(kinds.option, {
    write: js`
      if (!${Option.isOption}(value)) return -1;
      if (${Option.isNone}(value)) bytes[at++] = 0;
      else { bytes[at++] = 1; value = value.value; ${write} }`,
    read: js`
      const side = at < end ? bytes[at++] : -1;
      if (side === 0) value = ${Option.none}();
      else if (side === 1) { ${read} value = ${Option.some}(value); }
      else return ${declined};`
  })

export const isObject: Code = js`typeof value === "object" && value !== null && !Array.isArray(value)`

/**
 * The field that selects a member of a union. It is not written with the struct's other fields,
 * because the union writes its hash.
 */
export interface Tag {
  readonly name: string
  readonly literal: string | number | boolean
}

export interface Variant {
  readonly tag: Tag
  readonly hash: number
  readonly functions: Functions
}

/**
 * Returns the part for a union of tagged structs (`variants`) and other members (`others`). All
 * variants must use the same field as their tag, and no two of `others` may have the same `kind`.
 */
export const union = (variants: ReadonlyArray<Variant>, others: ReadonlyArray<Part>): Part => {
  const key = variants[0]?.tag.name
  const byLiteral = new Map(variants.map((variant) => [variant.tag.literal, variant]))
  const byHash = new Map(variants.map((variant) => [variant.hash | 0, variant]))
  const variant = calling({ write: js`variant.functions.write`, read: js`variant.functions.read` })
  const writeOthers = others.map((part) =>
    js`if ((stop = ${functionsOf(part).write}(bytes, at + 1, value)) >= 0) { bytes[at] = ${part.kind}; return stop; }`
  )
  return compiled(kinds.none, {
    write: js`
      const variant = ${key === undefined ? undefined : js`${isObject} ? ${byLiteral}.get(value[${key}]) : undefined`};
      if (variant === undefined) { let stop; ${joined(writeOthers)} return -1; }
      bytes[at] = ${kinds.tagged};
      at = ${Scalars.writeInt32}(bytes, at + 1, variant.hash);
      ${variant.write}`,
    read: js`
      if (at === end) return ${declined};
      switch (bytes[at++]) {
        case ${kinds.tagged}: {
          const variant = ${byHash}.get(${Scalars.readInt32}(bytes, at));
          if (variant === undefined || (at += 4) > end) return ${declined};
          ${variant.read}
          break;
        }
        ${joined(others.toReversed().map(({ kind, read }) => js`case ${kind}: { ${read} break; }`))}
        default: return ${declined};
      }`
  })
}
