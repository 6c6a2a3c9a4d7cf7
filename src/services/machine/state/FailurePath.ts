/**
 * Finds the place of the value that has made a snapshot fail, so that the operator can remove it.
 * Writers keep no path while they work, because that would slow down every healthy snapshot.
 */
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as SlicedWork from "../../scheduling/SlicedWork.ts"
import { isSorted } from "../sorted/SortedTree.ts"
import { isTable } from "../table/TableVersion.ts"
import { describePath } from "./Conversion.ts"
import { Unstorable } from "./Tree.ts"

/** The search gives up after this many values, because shared objects are visited repeatedly. */
const visitsMax = 20_000_000

type Key = string | number

/** Lists the parts of an object. It runs no getter, because a getter may throw. */
function* partsOf(value: object): Generator<readonly [Key, unknown]> {
  let at = 0
  if (value instanceof Map || HashMap.isHashMap(value) || isSorted(value) || isTable(value)) {
    for (const [key, part] of value as Iterable<readonly [unknown, unknown]>) {
      const name = typeof key === "string" || typeof key === "number" ? key : `entry ${at++}`
      yield [name, key]
      yield [name, part]
    }
  } else if (Array.isArray(value) || value instanceof Set || HashSet.isHashSet(value)) {
    for (const part of value) yield [at++, part]
  } else if (!ArrayBuffer.isView(value)) {
    for (const key of Object.keys(value)) yield [key, Object.getOwnPropertyDescriptor(value, key)?.value]
  }
}

/**
 * Returns the path of the value that `cause` blames, or of the first cycle if it blames a cycle.
 * Returns `undefined` for any other cause.
 */
export function* find(state: unknown, cause: unknown): SlicedWork.Steps<string | undefined> {
  if (!(cause instanceof Unstorable) || typeof state !== "object" || state === null) return undefined
  const pace = new SlicedWork.Pace()
  const open = [{ value: state, parts: partsOf(state), key: "" as Key }]
  const outer = new Set<unknown>([state])
  for (let top = open.at(-1), visits = 0; top !== undefined && visits < visitsMax; top = open.at(-1), visits++) {
    if (pace.isDue()) yield
    const next = top.parts.next()
    if (next.done === true) {
      outer.delete(top.value)
      open.pop()
      continue
    }
    const [key, value] = next.value
    top.key = key
    if (cause.value === undefined ? outer.has(value) : value === cause.value) {
      return describePath(open.slice(0, 20).map((one) => one.key))
    }
    if (typeof value !== "object" || value === null || outer.has(value)) continue
    outer.add(value)
    open.push({ value, parts: partsOf(value), key: "" })
  }
  return undefined
}
