/**
 * Compares a handler's result with its decoded copy. As in Effect's RPC, a handler may return more
 * fields than the schema of its result names, so a copy that lacks fields is no error.
 */
import * as Equal from "effect/Equal"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Predicate from "effect/Predicate"
import { isCollection } from "../state/DeclaredTypes.ts"

/** Returns true if `copy` differs from `value` at most by fields that it lacks. */
export const isNarrowed = (value: unknown, copy: unknown): boolean => {
  if (Equal.equals(value, copy)) return true
  if (!Predicate.isObjectKeyword(value) || !Predicate.isObjectKeyword(copy)) return false
  if (value instanceof Date || value instanceof URL || value instanceof RegExp) return false
  const items = itemsOf(value)
  if (items === undefined) {
    return Object.entries(copy).every(([key, part]) => isNarrowed(Reflect.get(value, key), part))
  }
  const copies = itemsOf(copy)
  if (copies?.length !== items.length) return false
  // A key that has lost a field gets another hash, so in a hashed collection its entry can be at
  // any position of the copy.
  const isHashed = HashMap.isHashMap(value) || HashSet.isHashSet(value)
  return items.every((item, i) =>
    isNarrowed(item, copies[i]) || (isHashed && copies.some((one) => isNarrowed(item, one)))
  )
}

const itemsOf = (value: object): ReadonlyArray<unknown> | undefined =>
  Array.isArray(value) || value instanceof Uint8Array || isCollection(value)
    ? [...value as Iterable<unknown>]
    : undefined
