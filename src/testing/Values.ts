/** Turns a user's values, such as a state machine's state, into text or JSON of limited size. */
import * as Formatter from "effect/Formatter"
import * as Predicate from "effect/Predicate"
import type { Json } from "effect/Schema"
import { Buffer } from "node:buffer"

/** The default length, in characters, beyond which `cut` truncates a text. */
const textMax = 400
/** The most values that `partsOf` returns for one state. */
const partsMax = 200

/** Returns bytes as text such as `0x00ff`. */
export const hexadecimal = (bytes: Uint8Array): string => `0x${Buffer.from(bytes).toString("hex")}`

/** Truncates a text that is longer than `max`, and appends a note with its full length. */
export const cut = (text: string, max = textMax): string =>
  text.length <= max
    ? text
    // Drop a last character that is only the first half of a surrogate pair.
    : `${text.slice(0, max).replace(/[\uD800-\uDBFF]$/, "")}… (cut: ${text.length} characters)`

/** True for values that `JSON.stringify` would write as `{}` or `null`, or refuse. */
const isBeyondJson = (value: unknown): boolean =>
  value instanceof Map || value instanceof Set || typeof value === "bigint"
  || (typeof value === "number" && !Number.isFinite(value))

/** Returns a value as one line of text. */
export const lineOf = (value: unknown): string => {
  if (typeof value === "string") return cut(JSON.stringify(value))
  let isLossy = false
  try {
    const text = JSON.stringify(value, (_, part: unknown) => {
      isLossy ||= isBeyondJson(part)
      return isLossy ? undefined : part
    })
    if (!isLossy) return cut(text ?? "nothing")
  } catch {
    // `JSON.stringify` throws if the value contains itself. Use the formatter below instead.
  }
  return cut(Formatter.format(value))
}

/** Returns the fields of an object, or the entries of a map whose keys are texts or numbers. */
const fieldsOf = (value: unknown): ReadonlyArray<readonly [name: string, value: unknown]> => {
  if (!(value instanceof Map)) return Predicate.isObject(value) ? Object.entries(value) : []
  const entries = [...value]
  return entries.every(([key]) => typeof key === "string" || typeof key === "number")
    ? entries.map(([key, part]) => [String(key), part])
    : []
}

/** Appends a name to a path. Names with a dot are quoted. */
const join = (path: string, name: string): string =>
  /^[^.[\]"]+$/.test(name) ? `${path}.${name}` : `${path}[${JSON.stringify(cut(name, 100))}]`

const leafOf = (value: unknown): Json => {
  if (typeof value === "boolean" || (typeof value === "number" && Number.isFinite(value))) return value
  // In the recording of a simulation, `null` means that a value was removed. So a real `null`
  // becomes the text "null".
  if (value === null || value === undefined) return "null"
  if (typeof value === "string") return cut(value)
  return lineOf(value)
}

/**
 * Flattens a state into a map from paths, such as `root.seats.a1`, to values. Objects are divided
 * into their fields, down to the third level.
 */
export const partsOf = (root: string, state: unknown): ReadonlyMap<string, Json> => {
  const parts = new Map<string, Json>()
  let left = 0
  const add = (path: string, value: unknown, depth: number): void => {
    const fields = depth < 3 ? fieldsOf(value) : []
    if (fields.length > 0) {
      for (const [name, part] of fields) add(join(path, name), part, depth + 1)
    } else if (parts.size < partsMax) parts.set(path, leafOf(value))
    else left++
  }
  add(root, state, 0)
  if (left > 0) parts.set(`${root}.…`, `(cut: ${left} more values)`)
  return parts
}
