/**
 * Refuses options of `SortedMap.range` that would silently select the wrong entries. A program
 * without type checks can pass them, and so can one that takes a cursor from JSON.
 */
import { compare, mismatchOf } from "./KeyOrder.ts"
import type { Tree } from "./SortedTree.ts"

/**
 * The global that turns the checks off. It is registered, because the handlers and the server may
 * use different copies of Titan.
 */
const uncheckedKey = Symbol.for("titan/SortedMap/unchecked")

/**
 * Runs `work` with or without the checks. A log below their feature level needs that, because its
 * handlers must compute what they did.
 */
export const during = <A>(isChecked: boolean, work: () => A): A => {
  if (isChecked || uncheckedKey in globalThis) return work()
  Reflect.set(globalThis, uncheckedKey, true)
  try {
    return work()
  } finally {
    Reflect.deleteProperty(globalThis, uncheckedKey)
  }
}

/** Like `during`, for work that pauses. Other code has the checks during the pauses. */
export function* duringSteps<A>(isChecked: boolean, steps: Iterator<void, A>): Generator<void, A> {
  for (;;) {
    const step = during(isChecked, () => steps.next())
    if (step.done === true) return step.value
    yield
  }
}

/**
 * Returns true if the bound has another type than the keys, as a whole or in a part of a tuple. A
 * map doesn't know its schema, so this asks the two keys around the bound. One that agrees with the
 * bound in more parts knows better, because the type of a part may depend on the earlier ones.
 */
const isForeign = (tree: Tree<unknown, unknown>, bound: unknown): boolean => {
  const around = [tree.getPairOrNextLower(bound), tree.getPairOrNextHigher(bound)]
  const found = around.flatMap((pair) => pair === undefined ? [] : [mismatchOf(bound, pair[0])])
  const nearest = found.toSorted((a, b) => compare(b.path, a.path) || Number(a.isOfType) - Number(b.isOfType))
  return nearest[0]?.isOfType === true
}

const problemOf = (tree: Tree<unknown, unknown>, name: string, value: unknown): string | undefined => {
  switch (name) {
    case "limit":
      return typeof value === "number" && !Number.isNaN(value) ? undefined : "must be a number, or be left out"
    case "reverse":
      return typeof value === "boolean" ? undefined : "must be true or false"
    case "after":
    case "max":
    case "min":
    case "prefix":
      return isForeign(tree, value)
        ? "has another type than the keys. For tuples, pass an array such as [\"ann\"], and convert values from JSON"
        : undefined
    default:
      return "doesn't exist. The options are prefix, min, max, after, reverse and limit"
  }
}

/** Throws a `TypeError` for wrong options. The bounds among them must be valid keys. */
export const check = (tree: Tree<unknown, unknown>, options: object): void => {
  if (uncheckedKey in globalThis) return
  if (typeof options !== "object") throw new TypeError("the options of SortedMap.range must be an object")
  for (const [name, value] of Object.entries(options)) {
    const problem = value === undefined ? undefined : problemOf(tree, name, value)
    if (problem !== undefined) throw new TypeError(`the option ${name} of SortedMap.range ${problem}`)
  }
}
