/**
 * Tries whether a `primaryKey` would give a repetition of a call another idempotency key. That
 * repetition would run again, so clients refuse to send such calls.
 */
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import { AmbientValues, type Elsewhere } from "../audit/AmbientValues.ts"
import { fromRows, isTable } from "../table/TableVersion.ts"

type KeyOf = (command: unknown) => unknown

/** Limits the copy of a command, because a value such as a `Chunk` refers to itself. */
const depthMax = 8

/** A clock in which every field of a date differs from the real one. */
const later: Elsewhere = { aheadMs: Date.UTC(2020, 4, 2, 8, 20, 20, 333), firstRandom: 0 }

/**
 * Copies a value, with its fields and entries reversed if `isReversed`. Arrays keep their order,
 * which has a meaning. So do the fields of a class, whose constructor orders them.
 */
const copyOf = (value: unknown, isReversed: boolean, depth: number): unknown => {
  if (depth === 0) return value
  const copy = (item: unknown): unknown => copyOf(item, isReversed, depth - 1)
  const ordered = <A>(items: Array<A>): Array<A> => isReversed ? items.toReversed() : items
  if (Array.isArray(value)) return value.map(copy)
  if (value instanceof Set) return new Set(ordered([...value].map(copy)))
  if (value instanceof Map || isTable(value)) {
    const entries = ordered([...value].map(([key, item]) => [key, copy(item)] as const))
    return value instanceof Map ? new Map(entries) : fromRows(entries, value.size)
  }
  // Bytes and objects without fields, such as dates, keep their content where no copy can reach it.
  if (!Predicate.isObject(value) || ArrayBuffer.isView(value) || Object.keys(value).length === 0) return value
  const fields = Object.entries(value).map(([name, field]) => [name, copy(field)] as const)
  const prototype: object | null = Object.getPrototypeOf(value)
  const isPlain = prototype === Object.prototype || prototype === null
  return Object.setPrototypeOf(Object.fromEntries(isPlain ? ordered(fields) : fields), prototype)
}

/** Compares the keys of two copies. A copy lacks private fields, so `keyOf` may throw for it. */
const dependsOnOrder = (keyOf: KeyOf, command: unknown, depth: number): boolean => {
  const keyOfCopy = (isReversed: boolean): unknown => keyOf(copyOf(command, isReversed, depth))
  return Result.getOrElse(Result.try(() => keyOfCopy(false) !== keyOfCopy(true)), () => false)
}

/** Reading a clock is harmless if the key stays the same, as with a library that formats dates. */
const dependsOnMoment = (keyOf: KeyOf, command: unknown): boolean =>
  keyOf(command) !== new AmbientValues(later).during(() => keyOf(command))

const advice = "Join the user and an id that the caller keeps for its retries, such as an order id. "
  + "If the machine is deployed, see docs/change-machines.md#idempotency-keys first"

/** Returns the reason why a repetition of this command could get another key, if there is one. */
export const problemOf = (
  tag: string,
  keyOf: KeyOf,
  command: unknown,
  depth: number = depthMax
): string | undefined => {
  const cause = dependsOnMoment(keyOf, command)
    ? "a clock, random numbers or a counter"
    : dependsOnOrder(keyOf, command, depth) && "the order of the payload's fields or entries"
  return cause
    ? `the primaryKey of ${tag} depends on ${cause}, so a repeated call could run again. ${advice}`
    : undefined
}

/** Limits the memory of `checker`, because a caller can add any field to a payload. */
const shapesMax = 1000

/**
 * Returns a function that throws for a command with such a key. A trial replaces globals, which is
 * too slow for every call. So each procedure is tried once for each set of fields that have a
 * value, which also finds a key such as `id ?? Date.now()`.
 */
export const checker = (keyOf: KeyOf): (tag: string, command: object) => void => {
  const passed = new Set<string>()
  return (tag, command) => {
    let shape = tag
    for (const name in command) if (Reflect.get(command, name)) shape += ` ${name}`
    if (passed.has(shape)) return
    const problem = problemOf(tag, keyOf, command)
    if (problem !== undefined) throw new Error(problem)
    if (passed.size >= shapesMax) passed.clear()
    passed.add(shape)
  }
}
