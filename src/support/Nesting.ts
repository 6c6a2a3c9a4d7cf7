/** Finds values that would take too long to encode or decode, or need too deep a stack. */

export interface Bounds {
  readonly valuesMax?: number
  readonly depthMax?: number
}

const isCollection = (value: object): value is Map<unknown, unknown> | Set<unknown> =>
  value instanceof Map || value instanceof Set

const isContainer = (value: object): boolean =>
  Array.isArray(value) || isCollection(value) || Object.getPrototypeOf(value) === Object.prototype

const partsOf = (value: object): ReadonlyArray<unknown> => {
  if (Array.isArray(value)) return value
  return isCollection(value) ? [...value.values()] : Object.values(value)
}

/**
 * Returns true if `root` contains more values, or nests them deeper, than the bounds allow. Only
 * arrays, plain objects, maps and sets count. The search passes through instances of other classes
 * without counting their fields, because a caller sees a decimal or a date as one value.
 */
export const exceeds = (root: unknown, { depthMax = Infinity, valuesMax = Infinity }: Bounds): boolean => {
  const open = [{ value: root, depth: 0 }]
  // A cycle through a container reaches a bound, but a cycle of instances would reach none.
  const instances = new Set<object>()
  let count = 0
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    const { depth, value } = next
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || instances.has(value)) continue
    const counts = isContainer(value)
    const parts = partsOf(value)
    if (counts) count += parts.length
    else instances.add(value)
    if (count > valuesMax || depth > depthMax) return true
    for (const part of parts) {
      if (typeof part === "object") open.push({ value: part, depth: counts ? depth + 1 : depth })
    }
  }
  return false
}
