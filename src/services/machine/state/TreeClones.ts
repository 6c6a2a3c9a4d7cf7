/**
 * Gives the *tree* (`Tree.ts`) that writing it to bytes and reading it back would give, but without
 * the bytes. So the clone shares all texts with the original.
 */
import { type Convert, inSlices, type Run, Task } from "./Conversion.ts"
import { copyOf } from "./Copies.ts"
import { Block, Box, boxOf, jsonType, type Properties, put } from "./Tree.ts"
import { asJson, isData } from "./TreeWriter.ts"

/** A value with more parts than this is cloned in slices. */
const widthMax = 64

export interface Options {
  /** True within a value that is written by the rules of JSON. */
  readonly isJson: boolean
  readonly isLenient: boolean
  /** Returns the objects and arrays that come out unchanged, instead of their clones. */
  readonly shares: boolean
}

const isKept = (value: unknown, isJson: boolean): boolean =>
  typeof value === "number"
    ? !isJson || (Number.isFinite(value) && !Object.is(value, -0))
    : typeof value === "string" || typeof value === "boolean" || value === null

/** Returns true for a small object or array whose parts all stay as they are. */
const isFlat = (value: object, isJson: boolean, { lists }: Run): boolean => {
  const isArray = Array.isArray(value)
  if (Object.getPrototypeOf(value) !== (isArray ? Array.prototype : Object.prototype) || lists.has(value)) return false
  let count = 0
  if (isArray) { for (const item of value) if (++count > widthMax || !isKept(item, isJson)) return false }
  else for (const key in value) if (++count > widthMax || !isKept((value as Properties)[key], isJson)) return false
  return true
}

const arrays = (clone: Convert, { isJson, shares }: Options): Convert =>
  inSlices(function*(given, run) {
    const items = given as ReadonlyArray<unknown>
    const copy: Array<unknown> = []
    let isSame = shares && Object.getPrototypeOf(items) === Array.prototype
    for (let i = 0; i < items.length; i++) {
      const item = items[i]
      if (run.pace.isDue(0.25)) yield
      if (!isJson && !(i in items)) copy.length++
      else if (item instanceof Block) {
        // Open the block, because only a collection could read it.
        const pairs = clone(item.keys.map((key, at) => [key, item.values[at]]), run)
        copy.push(...(pairs instanceof Task ? yield pairs : pairs) as ReadonlyArray<unknown>)
        isSame = false
      } else {
        let part = clone(item, run)
        if (part instanceof Task) part = yield part
        copy.push(isJson ? part ?? null : part)
        isSame &&= Object.is(copy[i], item)
      }
    }
    // An array that has grown by `push` keeps spare room.
    return isSame ? items : copy.slice()
  })

const objects = (clone: Convert, { isJson, shares }: Options): Convert =>
  inSlices(function*(given, run) {
    const object = given as Properties
    const prototype: unknown = Object.getPrototypeOf(object)
    const copy: Properties = !isJson && prototype === null ? Object.create(null) : {}
    let isSame = shares && prototype === Object.getPrototypeOf(copy)
    for (const key of run.lists.take(object)) {
      if (run.pace.isDue(0.5)) yield
      const item = object[key]
      let part = clone(item, run)
      if (part instanceof Task) part = yield part
      if (isJson && part === undefined) isSame = false
      else put(copy, key, part)
      isSame &&= Object.is(part, item)
    }
    return isSame ? object : copy
  })

export const make = (options: Options): Convert => {
  const { isJson, isLenient, shares } = options
  const clone: Convert = (given, run) => {
    const value = isJson ? asJson(given, isLenient) : given
    if (typeof value === "function" || (typeof value === "symbol" && Symbol.keyFor(value) === undefined)) {
      return undefined
    }
    if (typeof value !== "object" || value === null) return value
    if (value instanceof Box) return box(value, run)
    if (value instanceof Uint8Array) return new Uint8Array(value)
    if (!Array.isArray(value) && !isData(value)) return throughBytes(value, run)
    if (!isFlat(value, isJson, run)) return Array.isArray(value) ? array(value, run) : object(value, run)
    return shares ? value : Array.isArray(value) ? [...value] : { ...value }
  }
  const array = arrays(clone, options)
  const object = objects(clone, options)
  const json = isJson ? clone : make({ ...options, isJson: true })
  const throughBytes = inSlices((value) => copyOf(value, isLenient))
  const box = inSlices(function*(given, run) {
    const { type, value } = given as Box
    let part = (type === jsonType ? json : clone)(value, run)
    if (part instanceof Task) part = yield part
    return boxOf(type, type === jsonType ? part ?? null : part)
  })
  return clone
}
