/** Formats a JSON value with one value per line, and marks what a step has changed. */
import type { Json } from "../../../testing/picture/Recording.ts"

export interface JsonLine {
  readonly depth: number
  readonly text: string
  readonly change: "Same" | "Added" | "Removed"
}

type Fields = ReadonlyMap<string, Json>

const fieldsOf = (value: Json | undefined): Fields | undefined =>
  typeof value !== "object" || value === null
    ? undefined
    : new Map(Object.entries(value))

const line = (depth: number, text: string, change: JsonLine["change"]): JsonLine => ({ depth, text, change })

const nameOf = (name: string | undefined): string => name === undefined ? "" : `${name}: `

/**
 * Formats a value that has no fields. Recordings store deeply nested parts of a state as JSON text,
 * so a string that begins with `[` or `{` is shown without further quotes.
 */
const leafText = (value: Json): string =>
  typeof value === "string" && /^[[{]/.test(value) ? value : JSON.stringify(value)

/** Formats a value, and marks all its lines with the same `change`, such as added or removed. */
const formatAll = (
  value: Json,
  name: string | undefined,
  depth: number,
  change: JsonLine["change"]
): ReadonlyArray<JsonLine> => {
  const fields = fieldsOf(value)
  const [open, close] = Array.isArray(value) ? "[]" : "{}"
  if (fields === undefined || fields.size === 0) {
    return [line(depth, `${nameOf(name)}${fields === undefined ? leafText(value) : `${open}${close}`}`, change)]
  }
  return [
    line(depth, `${nameOf(name)}${open}`, change),
    ...[...fields].flatMap(([key, inner]) =>
      formatAll(inner, Array.isArray(value) ? undefined : key, depth + 1, change)
    ),
    line(depth, close ?? "", change)
  ]
}

const areEqual = (a: Json, b: Json): boolean => a === b || JSON.stringify(a) === JSON.stringify(b)

/** Formats `after` with its differences from `before`. */
export const differences = (
  before: Json | undefined,
  after: Json | undefined,
  name?: string,
  depth = 0
): ReadonlyArray<JsonLine> => {
  if (after === undefined) return before === undefined ? [] : formatAll(before, name, depth, "Removed")
  if (before === undefined) return formatAll(after, name, depth, "Added")
  if (areEqual(before, after)) return formatAll(after, name, depth, "Same")
  const old = fieldsOf(before)
  const now = fieldsOf(after)
  if (old === undefined || now === undefined || Array.isArray(before) !== Array.isArray(after)) {
    return [...formatAll(before, name, depth, "Removed"), ...formatAll(after, name, depth, "Added")]
  }
  const isList = Array.isArray(after)
  const keys = new Set([...old.keys(), ...now.keys()])
  return [
    line(depth, `${nameOf(name)}${isList ? "[" : "{"}`, "Same"),
    ...[...keys].flatMap((key) => differences(old.get(key), now.get(key), isList ? undefined : key, depth + 1)),
    line(depth, isList ? "]" : "}", "Same")
  ]
}

export interface Folded {
  readonly skipped: number
}

/** The number of unchanged lines that stay visible around a change. */
const contextLines = 3

/**
 * Replaces long runs of unchanged lines by their count. If nothing has changed, keeps the first 30.
 */
export const foldUnchanged = (lines: ReadonlyArray<JsonLine>): ReadonlyArray<JsonLine | Folded> => {
  if (lines.length <= 30) return lines
  const isNear = new Uint8Array(lines.length)
  for (const [i, { change }] of lines.entries()) {
    if (change !== "Same") isNear.fill(1, Math.max(0, i - contextLines), i + contextLines + 1)
  }
  if (!isNear.includes(1)) isNear.fill(1, 0, 30)
  const folded: Array<JsonLine | Folded> = []
  let skipped = 0
  for (const [i, one] of lines.entries()) {
    if (isNear[i] === 0) skipped++
    else {
      if (skipped > 0) folded.push({ skipped })
      skipped = 0
      folded.push(one)
    }
  }
  return skipped > 0 ? [...folded, { skipped }] : folded
}
