/** Finds values that would take too long to encode or decode, or need too deep a stack. */
import * as Redacted from "effect/Redacted"

export interface Bounds {
  readonly valuesMax?: number
  readonly depthMax?: number
  /** Visits each object only once, so that a cycle doesn't count as endless nesting. */
  readonly skipsCycles?: boolean
}

const isContainer = (value: object): boolean =>
  Array.isArray(value) || value instanceof Map || value instanceof Set
  || Object.getPrototypeOf(value) === Object.prototype

/** Doesn't use the iterator of other classes, because that of an `Option` yields the option. */
export const partsOf = (value: object): ReadonlyArray<unknown> => {
  if (Array.isArray(value)) return value
  if (value instanceof Map) return [...value.keys(), ...value.values()]
  if (value instanceof Set) return [...value]
  if (Redacted.isRedacted(value)) return [Redacted.value(value)]
  return value instanceof Error ? [value.cause, ...Object.values(value)] : Object.values(value)
}

/**
 * Returns true if `root` contains more values, or nests them deeper, than the bounds allow. Only
 * the values in arrays, plain objects, maps and sets count, because a caller sees a decimal or a
 * date as one value. An instance of another class counts as two levels, because its schema needs
 * about twice the stack.
 */
export const exceeds = (root: unknown, bounds: Bounds): boolean => {
  const { depthMax = Infinity, skipsCycles = false, valuesMax = Infinity } = bounds
  const open = [{ value: root, depth: 0 }]
  // A cycle of instances would never reach `valuesMax`.
  const seen = new Set<object>()
  let count = 0
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    const { depth, value } = next
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || seen.has(value)) continue
    const counts = isContainer(value)
    const parts = partsOf(value)
    if (counts) count += parts.length
    if (!counts || skipsCycles) seen.add(value)
    if (count > valuesMax || depth > depthMax) return true
    for (const part of parts) {
      if (typeof part === "object") open.push({ value: part, depth: depth + (counts ? 1 : 2) })
    }
  }
  return false
}
