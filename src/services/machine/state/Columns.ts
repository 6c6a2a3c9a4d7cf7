/**
 * Rearranges the entries of a block (`Tree.ts`) into columns, and back. V8 writes and parses an
 * array of primitives much faster than it can visit tokens, and a column needs no field names.
 *
 * ```
 * column = array                                   the values themselves
 *        | Columns "Structs" · names · column …    one column for each field
 *        | Columns "Tuples" · column …             one column for each element
 *        | Columns "Boxes" · type · column
 *        | Columns "Mixed" · choices · column …    one column for each shape; see `mixed`
 * block  = Columns "Block" · column · column       the keys and the values
 * ```
 *
 * The columns depend only on the tree, never on its schema. So two servers get equal bytes with
 * blocks if, and only if, they get equal bytes without. Servers compare hashes of these bytes, so
 * any change, even of a limit below, needs a new feature level.
 */
import { unreadable } from "../../snapshot-content/ContentFrames.ts"
import { Block, Box, boxOf, jsonType, type KeyLists, type Properties } from "./Tree.ts"

/** Fewer values than this gain nothing from columns. */
export const rowsMin = 16

// These limits bound the work of one step, during which the server can do nothing else.
export const rowsMax = 1024
const widthMax = 48
const shapesMax = 32
const textMax = 128 << 10

type Values = ReadonlyArray<unknown>

/** The writer splits a column only when it reaches it, so that it can pause between columns. */
export class Column {
  readonly values: Values

  constructor(values: Values) {
    this.values = values
  }
}

/** The ways to write a column: as one token, value by value, or as the parts of `Code.Columns`. */
export type Split =
  | { readonly _tag: "Primitives"; readonly size: number }
  | { readonly _tag: "Values" }
  | { readonly _tag: "Parts"; readonly parts: Values }

const oneByOne: Split = { _tag: "Values" }

const primitive: unique symbol = Symbol("primitive")
const other: unique symbol = Symbol("other")

/** A struct's shape is its keys, an array's is its length, and a box's is its type. */
type Shape = ReadonlyArray<string> | number | string | typeof primitive | typeof other

/** A sorted tree has `null` for `undefined`, and 0 for -0, as JSON does (`TreeWriter.ts`). */
const isPrimitive = (value: unknown, isSorted: boolean): boolean =>
  typeof value === "number"
    ? Number.isFinite(value) && (isSorted || !Object.is(value, -0))
    : typeof value === "string" || typeof value === "boolean" || value === null || (isSorted && value === undefined)

const hasHoles = (items: Values): boolean => {
  for (let i = 0; i < items.length; i++) if (!(i in items)) return true
  return false
}

/** Returns `undefined` for a value with too many parts. */
const shapeOf = (value: unknown, lists: KeyLists, isSorted: boolean): Shape | undefined => {
  if (typeof value !== "object" || value === null) return isPrimitive(value, isSorted) ? primitive : other
  if (Array.isArray(value)) {
    if (value.length > widthMax) return undefined
    return value.length === 0 || (!isSorted && hasHoles(value)) ? other : value.length
  }
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype !== Object.prototype && !(isSorted && prototype === null)) {
    return value instanceof Box && value.type !== jsonType ? value.type : other
  }
  const keys = lists.has(value) ? undefined : Object.keys(value)
  if (keys === undefined || keys.length > widthMax) return undefined
  return keys.length === 0 ? other : keys
}

const areSame = (a: Shape | undefined, b: Shape): boolean => {
  if (typeof a !== "object" || typeof b !== "object") return a === b
  if (a.length !== b.length) return false
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false
  return true
}

/** Finds the shapes of a column's values, and numbers them in the order of their first use. */
class Shapes {
  readonly all: Array<Shape> = []
  readonly #isSorted: boolean
  /** The shapes as they were met. In a sorted tree, several orders of keys share one number. */
  readonly #met: Array<{ readonly shape: Shape; readonly number: number }> = []

  constructor(isSorted: boolean) {
    this.#isSorted = isSorted
  }

  numberOf(met: Shape): number {
    for (const { number, shape } of this.#met) if (areSame(shape, met)) return number
    const shape = this.#isSorted && typeof met === "object" ? met.toSorted() : met
    const known = this.all.findIndex((one) => areSame(one, shape))
    const number = known === -1 ? this.all.push(shape) - 1 : known
    if (this.#met.length < shapesMax) this.#met.push({ shape: met, number })
    return number
  }
}

const columnAt = (values: Values, key: string | number): Column =>
  new Column(values.map((value) => (value as Properties)[key]))

/**
 * Adds to the tree's estimated size the tokens that `count` values would take without columns. The
 * estimate stands for the memory of the values, which doesn't depend on how they are written.
 */
const account = (lists: KeyLists, count: number, tokensEach: number): void =>
  lists.onPiece(count * tokensEach, 2 * count * tokensEach)

/** Accounts for a column that is one token, and returns its size in a piece. */
export const measure = (primitives: Values, lists: KeyLists): number => {
  let numbers = 0
  let text = 0
  for (const value of primitives) {
    if (typeof value === "string") text += value.length
    else if (typeof value === "number") numbers++
  }
  if (text > textMax) return Infinity
  lists.onPiece(primitives.length + numbers, 2 * numbers)
  return text + 8 * primitives.length
}

const uniform = (values: Values, shape: Shape, lists: KeyLists): Split => {
  if (shape === other) return oneByOne
  if (shape === primitive) {
    const size = measure(values, lists)
    return size === Infinity ? oneByOne : { _tag: "Primitives", size }
  }
  account(lists, values.length, typeof shape === "object" ? 2 + shape.length : typeof shape === "number" ? 2 : 3)
  const parts = typeof shape === "object"
    ? ["Structs", shape, ...shape.map((key) => columnAt(values, key))]
    : typeof shape === "number"
    ? ["Tuples", ...Array.from({ length: shape }, (_, i) => columnAt(values, i))]
    : ["Boxes", shape, columnAt(values, "value")]
  return { _tag: "Parts", parts }
}

/** In the text of the choices, "0" means the first column, and each next character the next one. */
const firstChoice = 48

const mixed = (values: Values, choices: ReadonlyArray<number>, count: number): Split => {
  const groups = Array.from({ length: count }, (): Array<unknown> => [])
  for (let i = 0; i < values.length; i++) groups[choices[i] as number]?.push(values[i])
  const text = String.fromCharCode(...choices.map((choice) => firstChoice + choice))
  return { _tag: "Parts", parts: ["Mixed", text, ...groups.map((group) => new Column(group))] }
}

/** Chooses how to write a column. */
export const split = ({ values }: Column, lists: KeyLists, isSorted: boolean): Split => {
  if (values.length < rowsMin) return oneByOne
  let first = 0
  while (first < values.length && isPrimitive(values[first], isSorted)) first++
  if (first === values.length) return uniform(values, primitive, lists)
  const shapes = new Shapes(isSorted)
  const choices: Array<number> = []
  for (const value of values) {
    const shape = shapeOf(value, lists, isSorted)
    if (shape === undefined) return oneByOne
    choices.push(shapes.numberOf(shape))
    if (shapes.all.length > Math.min(shapesMax, values.length / 4)) return oneByOne
  }
  const { all } = shapes
  return all.length === 1 ? uniform(values, all[0] as Shape, lists) : mixed(values, choices, all.length)
}

export const partsOf = ({ keys, values }: Block, lists: KeyLists): Values => {
  account(lists, keys.length, 2)
  return ["Block", new Column(keys), new Column(values)]
}

const damaged = (): Error => unreadable("a block of a map is damaged")

type Columns = readonly [Values, ...ReadonlyArray<Values>]

/** Checks that the parts are `count` columns of the same length. */
const aligned = (parts: Values, count: number): Columns => {
  const [first] = parts
  const isAligned = Array.isArray(first) && parts.every((one) => Array.isArray(one) && one.length === first.length)
  if (!isAligned || parts.length !== count) throw damaged()
  return parts as Columns
}

const structsOf = ([names, ...parts]: Values, lists: KeyLists): Values => {
  if (!Array.isArray(names) || !names.every((name) => typeof name === "string")) throw damaged()
  const columns = aligned(parts, names.length)
  // A copy of a parsed object has no spare room, and owns all its keys, even `__proto__`.
  const template: Properties = JSON.parse(JSON.stringify(Object.fromEntries(names.map((name) => [name, 0]))))
  if (Object.keys(template).length !== names.length) throw damaged()
  const structs = columns[0].map((): Properties => ({ ...template }))
  for (const [n, column] of columns.entries()) {
    const name = names[n] as string
    for (let i = 0; i < structs.length; i++) (structs[i] as Properties)[name] = column[i]
  }
  account(lists, structs.length, 2 + names.length)
  return structs
}

const unmixed = ([choices, ...groups]: Values): Values => {
  if (typeof choices !== "string" || !groups.every(Array.isArray)) throw damaged()
  const taken = groups.map(() => 0)
  const values: Array<unknown> = []
  for (let i = 0; i < choices.length; i++) {
    const choice = choices.charCodeAt(i) - firstChoice
    const group = groups[choice]
    if (group === undefined) throw damaged()
    values.push(group[(taken[choice] as number)++])
  }
  if (groups.some((group, i) => group.length !== taken[i])) throw damaged()
  return values
}

/** Undoes `split` or `partsOf`. The columns among the parts are already joined. */
export const join = ([kind, ...parts]: Values, lists: KeyLists): Values | Block => {
  if (kind === "Structs") return structsOf(parts, lists)
  if (kind === "Mixed") return unmixed(parts)
  if (kind === "Boxes") {
    const [column] = aligned(parts.slice(1), 1)
    account(lists, column.length, 3)
    return column.map((value) => boxOf(String(parts[0]), value))
  }
  if (kind !== "Tuples" && kind !== "Block") throw damaged()
  const columns = aligned(parts, kind === "Block" ? 2 : parts.length)
  const [first, second = []] = columns
  account(lists, first.length, 2)
  return kind === "Block" ? new Block(first, second) : first.map((_, i) => columns.map((column) => column[i]))
}
