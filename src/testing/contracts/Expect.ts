/** Assertions that need no test framework, and name the first difference that they find. */
import { Buffer } from "node:buffer"
import { inspect } from "node:util"

export class Unexpected extends Error {}

export const fail = (message: string): never => {
  throw new Unexpected(message)
}

export const that = (isTrue: boolean, message: string): void => isTrue ? undefined : fail(message)

const shown = (value: unknown): string =>
  inspect(value, { breakLength: Infinity, compact: true, maxArrayLength: 8, maxStringLength: 60 }).slice(0, 300)

const kindOf = (value: object): string => Object.prototype.toString.call(value)

const isObject = (value: unknown): value is object => typeof value === "object" && value !== null

const partsOf = (value: object): ReadonlyMap<unknown, unknown> =>
  value instanceof Map ? value : new Map(Object.entries(value))

/** Compares deeply. A `Buffer` equals a `Uint8Array`, and a missing field equals `undefined`. */
export const equal = (path: string, actual: unknown, expected: unknown): void => {
  if (actual === expected) return
  if (!isObject(actual) || !isObject(expected) || kindOf(actual) !== kindOf(expected)) {
    return fail(`${path}: expected ${expected === undefined ? "nothing" : shown(expected)}, but found ${shown(actual)}`)
  }
  if (actual instanceof Uint8Array && expected instanceof Uint8Array) {
    equal(`${path}.length`, actual.length, expected.length)
    if (Buffer.compare(actual, expected) === 0) return
    const at = actual.findIndex((byte, i) => byte !== expected[i])
    return equal(`${path}[${at}]`, actual[at], expected[at])
  }
  const found = partsOf(actual)
  const wanted = partsOf(expected)
  for (const key of new Set([...wanted.keys(), ...found.keys()])) {
    equal(
      Array.isArray(expected) ? `${path}[${String(key)}]` : `${path}.${String(key)}`,
      found.get(key),
      wanted.get(key)
    )
  }
}
