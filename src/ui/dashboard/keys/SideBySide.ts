/** Prepares two values so that they can be shown beside each other. */
import type { Line, Part } from "./Differences.ts"
import { decode, formatsOf, hexRows, indentJson } from "./Formats.ts"

/** Returns both values as text, in the best format that suits both. */
export const comparable = (before: Uint8Array, after: Uint8Array): readonly [string, string] => {
  const left = decode(before)
  const right = decode(after)
  const formats = [formatsOf(left)[0], formatsOf(right)[0]]
  if (left === undefined || right === undefined || formats.includes("hex")) return [hexRows(before), hexRows(after)]
  // Compare JSON with indentation. If that makes both texts equal, they differ only in whitespace,
  // so show the originals.
  const [a, b] = formats.every((format) => format === "json") ? [indentJson(left), indentJson(right)] : [left, right]
  return a === b ? [left, right] : [a, b]
}

/** One row of the comparison. For an unchanged line, `before` and `after` are one object. */
export interface Pair {
  readonly before: Line | undefined
  readonly after: Line | undefined
}

/**
 * Puts removed lines beside the lines that replace them. A number in the result stands for that
 * many omitted lines.
 */
export const pairsOf = (parts: ReadonlyArray<Part>): ReadonlyArray<Pair | number> => {
  const pairs: Array<Pair | number> = []
  let removed: Array<Line> = []
  let added: Array<Line> = []
  const flush = () => {
    for (let i = 0; i < Math.max(removed.length, added.length); i++) pairs.push({ before: removed[i], after: added[i] })
    removed = []
    added = []
  }
  for (const part of parts) {
    if (part.kind === "removed") removed.push(part)
    else if (part.kind === "added") added.push(part)
    else {
      flush()
      pairs.push(part.kind === "omitted" ? part.lines : { before: part, after: part })
    }
  }
  flush()
  return pairs
}
