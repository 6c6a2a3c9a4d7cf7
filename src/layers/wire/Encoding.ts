/**
 * A compact binary encoding. Each `Format` writes and reads one kind of value, and also defines
 * that value's TypeScript type (`TypeOf`).
 *
 * ```
 * number, bytes: see `MessageBytes.ts`
 * list    = length number · item × length
 * struct  = required fields · number with one bit for each optional field · those that are present
 * union   = case u8 · struct
 * ```
 *
 * Effect's Schema is not used here, because it inspects each value several times. It also has no
 * limit on the depth of nested values, so a damaged or hostile command could exhaust the stack of
 * every server.
 *
 * Long lists are written and read in *slices*, with a yield after each (`SlicedWork.ts`), because
 * one answer can have 160,000 items.
 *
 * This module uses nothing from Node, because clients also need it in browsers and other runtimes.
 */
import type { Pace, Steps } from "../../services/scheduling/SlicedWork.ts"
import { type Input, malformed, type Output } from "./MessageBytes.ts"

const refuse = (value: unknown, expected: string): never => {
  throw new TypeError(`expected ${expected}, and got ${value === null ? "null" : typeof value}`)
}

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

/** Writes and reads one type of value. Throws if a value has another type. */
export interface Format<T> {
  readonly write: (out: Output, value: T) => void
  readonly read: (input: Input) => T
  /**
   * Variants of `write` and `read` that yield from time to time. Absent if the format's values
   * can't contain a list.
   */
  readonly sliced?: Sliced<T>
}

export interface Sliced<T> {
  readonly write: (out: Output, value: T, pace: Pace) => Steps<void>
  readonly read: (input: Input, pace: Pace) => Steps<T>
}

const noSteps: Steps<void> = (function*() {})()

const writeWhole = <T>(format: Format<T>, out: Output, value: T): Steps<void> => {
  format.write(out, value)
  return noSteps
}

/**
 * Writes a value in slices. This call may already write to `out`, so the caller must run the
 * returned steps before it writes anything else.
 */
export const writeSteps = <T>(format: Format<T>, out: Output, value: T, pace: Pace): Steps<void> =>
  format.sliced === undefined ? writeWhole(format, out, value) : format.sliced.write(out, value, pace)

/** Reads a value in slices. */
export function* readSteps<T>(format: Format<T>, input: Input, pace: Pace): Steps<T> {
  return format.sliced === undefined ? format.read(input) : yield* format.sliced.read(input, pace)
}

export const bytes: Format<Uint8Array> = {
  write: (out, value) => value instanceof Uint8Array ? out.bytes(value) : refuse(value, "a Uint8Array"),
  read: (input) => input.bytes()
}

export const text: Format<string> = {
  write: (out, value) => typeof value === "string" ? out.text(value) : refuse(value, "a string"),
  read: (input) => decoder.decode(input.bytes())
}

export const flag: Format<boolean> = {
  write: (out, value) => typeof value === "boolean" ? out.byte(value ? 1 : 0) : refuse(value, "true or false"),
  read: (input) => input.byte() !== 0
}

const wholeNumber = (min: number): Format<number> => {
  const problem = `a number must be a whole one from ${min}`
  return {
    write: (out, value) => Number.isSafeInteger(value) && value >= min ? out.number(value) : malformed(problem),
    read: (input) => {
      const value = input.number()
      return value >= min ? value : malformed(problem)
    }
  }
}

/** A whole number from 0. */
export const count: Format<number> = wholeNumber(0)

/** A whole number from 1. */
export const positive: Format<number> = wholeNumber(1)

/** A finite number with up to three decimal places, from 0. */
export const decimal: Format<number> = {
  write: (out, value) => count.write(out, Math.round(value * 1000)),
  read: (input) => count.read(input) / 1000
}

/** One of several strings, encoded by its position. */
export const literals = <const T extends string>(...all: ReadonlyArray<T>): Format<T> => ({
  write: (out, value) => {
    const index = all.indexOf(value)
    return index === -1 ? refuse(value, all.join(" or ")) : out.byte(index)
  },
  read: (input) => all[input.byte()] ?? malformed("a value is unknown")
})

const writeAll = <T>(out: Output, item: Format<T>, values: ReadonlyArray<T>): void => {
  out.number(values.length)
  for (const value of values) item.write(out, value)
}

/** Writing this many bytes counts as one unit of work for `Pace`, which decides when to yield. */
const unitBytes = 1024

function* writeAllSteps<T>(out: Output, item: Format<T>, values: ReadonlyArray<T>, pace: Pace): Steps<void> {
  out.number(values.length)
  for (const value of values) {
    const start = out.length
    yield* writeSteps(item, out, value, pace)
    if (pace.isDue(1 + (out.length - start) / unitBytes)) yield
  }
}

/**
 * Reads items until the list ends. A huge length in a damaged message can't cause a long loop,
 * because each item takes at least one byte, and reading fails at the end of the message.
 */
const readAll = <T>(input: Input, read: () => T): ReadonlyArray<T> => {
  const values: Array<T> = []
  for (let left = input.number(); left > 0; left--) values.push(read())
  return values
}

function* readAllSteps<T>(input: Input, read: () => Steps<T>, pace: Pace): Steps<ReadonlyArray<T>> {
  const values: Array<T> = []
  for (let left = input.number(); left > 0; left--) {
    values.push(yield* read())
    if (pace.isDue()) yield
  }
  return values
}

export const list = <T>(item: Format<T>): Format<ReadonlyArray<T>> => ({
  write: (out, values) => writeAll(out, item, values),
  read: (input) => readAll(input, () => item.read(input)),
  sliced: {
    write: (out, values, pace) => writeAllSteps(out, item, values, pace),
    read: (input, pace) => readAllSteps(input, () => readSteps(item, input, pace), pace)
  }
})

/**
 * The format of a list in a request. All such lists in one message share a limit on their number of
 * items, because a server reads the request without yielding to the event loop. `item` is a
 * function, so that an item can contain a list of its own kind.
 */
export const shortList = <T>(item: () => Format<T>): Format<ReadonlyArray<T>> => ({
  write: (out, values) => writeAll(out, item(), values),
  read: (input) => {
    input.enterShort()
    const values = readAll(input, () => {
      input.countShortItem()
      return item().read(input)
    })
    input.leaveShort()
    return values
  },
  sliced: {
    write: (out, values, pace) => writeAllSteps(out, item(), values, pace),
    *read(input, pace) {
      input.enterShort()
      const values = yield* readAllSteps(input, () => {
        input.countShortItem()
        return readSteps(item(), input, pace)
      }, pace)
      input.leaveShort()
      return values
    }
  }
})

export interface AnyFormat {
  readonly read: (input: Input) => unknown
}

/** The type of the values that a format writes and reads. */
export type TypeOf<F extends AnyFormat> = ReturnType<F["read"]>

type Flat<T> = { readonly [K in keyof T]: T[K] }

type FormatsByName = Readonly<Record<string, AnyFormat>>

type StructOf<R extends FormatsByName, O extends FormatsByName> = Flat<
  & { readonly [K in keyof R]: TypeOf<R[K]> }
  & { readonly [K in keyof O]?: TypeOf<O[K]> }
>

/**
 * The format of an object with named fields. The order of the fields is part of the encoding, so
 * add new optional fields at the end.
 */
export interface Struct<T> extends Format<T> {
  readonly readInto: (input: Input, target: Record<string, unknown>) => T
  readonly readIntoSteps: (input: Input, target: Record<string, unknown>, pace: Pace) => Steps<T>
}

interface Field {
  readonly name: string
  readonly format: Format<unknown>
  /** The bit that is set in the encoding if this optional field is present. */
  readonly bit: number
}

const namedFormats = (formats: FormatsByName): ReadonlyArray<Field> =>
  Object.entries(formats as Readonly<Record<string, Format<unknown>>>)
    .map(([name, format], i) => ({ name, format, bit: 1 << i }))

const writeField = (out: Output, name: string, format: Format<unknown>, value: unknown): void => {
  try {
    format.write(out, value)
  } catch (cause) {
    // Each enclosing structure adds its field's name, so the message shows the whole path.
    throw new TypeError(`${name}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause })
  }
}

export const struct = <R extends FormatsByName, O extends FormatsByName = {}>(
  required: R,
  optional?: O
): Struct<StructOf<R, O>> => {
  type T = StructOf<R, O>
  const always = namedFormats(required)
  const sometimes = namedFormats(optional ?? {})
  const unknownFrom = 2 ** sometimes.length
  const writePresent = (out: Output, fields: Readonly<Record<string, unknown>>): void => {
    if (sometimes.length === 0) return
    let present = 0
    for (const { bit, name } of sometimes) if (fields[name] !== undefined) present |= bit
    out.number(present)
  }
  const readPresent = (input: Input): number => {
    const present = sometimes.length === 0 ? 0 : input.number()
    return present < unknownFrom ? present : malformed("a field is unknown")
  }
  const readInto = (input: Input, target: Record<string, unknown>): T => {
    for (const { format, name } of always) target[name] = format.read(input)
    const present = readPresent(input)
    if (present === 0) return target as T
    for (const { bit, format, name } of sometimes) {
      if ((present & bit) !== 0) target[name] = format.read(input)
    }
    return target as T
  }
  function* readIntoSteps(input: Input, target: Record<string, unknown>, pace: Pace): Steps<T> {
    for (const { format, name } of always) target[name] = yield* readSteps(format, input, pace)
    const present = readPresent(input)
    for (const { bit, format, name } of sometimes) {
      if ((present & bit) !== 0) target[name] = yield* readSteps(format, input, pace)
    }
    return target as T
  }
  const sliced: Sliced<T> = {
    *write(out, value, pace) {
      const fields = value as Readonly<Record<string, unknown>>
      for (const { format, name } of always) yield* writeSteps(format, out, fields[name], pace)
      writePresent(out, fields)
      for (const { format, name } of sometimes) {
        if (fields[name] !== undefined) yield* writeSteps(format, out, fields[name], pace)
      }
    },
    read: (input, pace) => readIntoSteps(input, {}, pace)
  }
  return {
    write: (out, value) => {
      const fields = value as Readonly<Record<string, unknown>>
      for (const { format, name } of always) writeField(out, name, format, fields[name])
      writePresent(out, fields)
      for (const { format, name } of sometimes) {
        if (fields[name] !== undefined) writeField(out, name, format, fields[name])
      }
    },
    read: (input) => readInto(input, {}),
    readInto,
    readIntoSteps,
    ...([...always, ...sometimes].some(({ format }) => format.sliced !== undefined) ? { sliced } : {})
  }
}

interface Tagged {
  readonly _tag: string
}

type UnionOf<C extends FormatsByName> = { [K in keyof C]: Flat<{ readonly _tag: K } & TypeOf<C[K]>> }[keyof C]

/** One of several structures with different tags. Their order is part of the encoding. */
export const union = <C extends FormatsByName>(cases: C): Format<UnionOf<C>> => {
  type T = UnionOf<C>
  const all = Object.entries(cases as unknown as Readonly<Record<string, Struct<object>>>)
  const positions = new Map(all.map(([tag], i) => [tag, i]))
  const writeCase = (out: Output, value: T): Struct<object> => {
    const tag = (value as Tagged | undefined)?._tag ?? ""
    const position = positions.get(tag) ?? malformed(`there is no case ${tag}`)
    out.byte(position)
    return all[position]?.[1] ?? malformed("a case is unknown")
  }
  const readCase = (input: Input) => all[input.byte()] ?? malformed("a case is unknown")
  return {
    write: (out, value) => writeCase(out, value).write(out, value),
    read: (input) => {
      const [tag, format] = readCase(input)
      return format.readInto(input, { _tag: tag }) as T
    },
    sliced: {
      write: (out, value, pace) => writeSteps(writeCase(out, value), out, value, pace),
      *read(input, pace) {
        const [tag, format] = readCase(input)
        return (yield* format.readIntoSteps(input, { _tag: tag }, pace)) as T
      }
    }
  }
}
