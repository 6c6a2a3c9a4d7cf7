/** Copies a value as a snapshot and a restore would, and checks that the copy equals the value. */
import * as BigDecimal from "effect/BigDecimal"
import * as DateTime from "effect/DateTime"
import * as Equal from "effect/Equal"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import { areSame } from "../../../support/Bytes.ts"
import { isPlain } from "../json/JsonDraft.ts"
import type { Run, Work } from "./Conversion.ts"
import { isCollection } from "./DeclaredTypes.ts"
import { KeyLists } from "./Tree.ts"
import { TreeReader } from "./TreeReader.ts"
import * as TreeWriter from "./TreeWriter.ts"

/**
 * Copies a *tree*, the plain form of a state (`Tree.ts`), by writing it to bytes and reading it
 * back, as a snapshot and a restore do.
 */
export function* copyOf(tree: unknown, isLenient = false): Work {
  if (typeof tree !== "object") return tree
  const reader = new TreeReader()
  for (const piece of TreeWriter.pieces(tree, new KeyLists(), false, isLenient)) {
    if (piece instanceof Uint8Array) reader.readPiece(piece, 0)
    if (!reader.isDone) yield
  }
  return reader.tree
}

/**
 * Returns true for a class instance that may have contents which `partsOf` can't list, such as
 * private fields. `isExact` then also calls the instance's own `Equal` method. Returns false for
 * Effect's data types, recognized by `pipe`: they hide nothing, and their `Equal` would block the
 * event loop on a large value.
 */
const mayHideFields = (value: object): boolean => !isPlain(value) && !("pipe" in value)

/**
 * Lists the contents of an object for `isExact`. Several types need their own case, because their
 * fields either don't show the contents, or include caches that must not be compared.
 */
function* partsOf(value: object): Generator<unknown, void> {
  if (Array.isArray(value) || isCollection(value)) yield* value as Iterable<unknown>
  else if (DateTime.isDateTime(value)) yield* [value.epochMilliseconds, DateTime.isZoned(value) && value.zone]
  else if (DateTime.isTimeZone(value)) yield value._tag === "Named" ? value.id : value.offset
  else if (BigDecimal.isBigDecimal(value)) yield* [value.value, value.scale]
  else if (Redacted.isRedacted(value)) yield* [value.label, Redacted.value(value)]
  else if (value instanceof RegExp) yield* [String(value), value.lastIndex]
  else if (value instanceof Date) yield value.getTime()
  else if (value instanceof URL || value instanceof URLSearchParams) yield String(value)
  else {
    if (value instanceof Error) yield* [value.message, value.cause]
    if (mayHideFields(value) && "toJSON" in value && typeof value.toJSON === "function") yield value.toJSON()
    const keys = Object.keys(value)
    for (const key of isPlain(value) ? keys : keys.toSorted()) yield* [key, Reflect.get(value, key)]
  }
}

/**
 * Returns true if a copy is exactly the value. Unlike `Equal.equals`, it pauses regularly, and also
 * compares the order of keys, classes, `-0` and the scales of decimals.
 */
export function* isExact(value: unknown, copy: unknown, { pace }: Run): Generator<undefined, boolean> {
  const open: Array<readonly [Iterator<unknown>, Iterator<unknown>]> = [[[value].values(), [copy].values()]]
  // Remember the compared pairs, because a transformation may restore a value with a cycle.
  const seen = new WeakMap<object, object>()
  for (let top = open.at(-1); top !== undefined; top = open.at(-1)) {
    if (pace.isDue(0.25)) yield
    const { done: hasEnded, value: a } = top[0].next()
    const { done: hasCopyEnded, value: b } = top[1].next()
    if (hasEnded !== hasCopyEnded) return false
    if (hasEnded === true) open.pop()
    if (Object.is(a, b)) continue
    if (!Predicate.isObjectKeyword(a) || !Predicate.isObjectKeyword(b)) return false
    if (Object.getPrototypeOf(a) !== Object.getPrototypeOf(b)) return false
    if (Equal.isEqual(a) && mayHideFields(a) && !a[Equal.symbol](b as Equal.Equal)) return false
    if (a instanceof Uint8Array) {
      if (!areSame(a, b as Uint8Array)) return false
    } else if (seen.get(a) !== b) open.push([partsOf(a), partsOf(b)])
    seen.set(a, b)
  }
  return true
}
