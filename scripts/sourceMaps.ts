/** Reduces source maps to the positions that stack traces and editors need. */
import { readFileSync, writeFileSync } from "node:fs"

const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

/** Reads the numbers of a segment, which are in Base64 VLQ (ECMA-426). */
const decode = (segment: string): ReadonlyArray<number> =>
  (segment.match(/[g-z\d+/]*[A-Za-f]/g) ?? []).map((text) => {
    const bits = [...text].reduceRight((sum, digit) => sum * 32 + digits.indexOf(digit) % 32, 0)
    return bits % 2 === 1 ? -(bits >> 1) : bits >> 1
  })

const encode = (value: number): string => {
  let bits = value < 0 ? -value * 2 + 1 : value * 2
  let text = ""
  for (; bits >= 32; bits >>= 5) text += digits[32 + bits % 32]
  return text + digits[bits]
}

/** A generated column, and the file, line and column of its source if it has one. */
type Segment = ReadonlyArray<number>

/** Chooses the segments to keep of one generated line. */
type Filter = (segments: ReadonlyArray<Segment>, text: string) => ReadonlyArray<Segment>

/** Keeps the first segment for each line of the source, so stack traces lose only their columns. */
const lines: Filter = (segments) =>
  segments.filter(([, file, line], i) => i === 0 || file !== segments[i - 1]?.[1] || line !== segments[i - 1]?.[2])

const modifiers =
  /^\s*(?:(?:export|declare|abstract|static|readonly|const|function|class|interface|type|namespace|get|\* as) )*/

/** Indents a line of the compiler's declarations with tabs, like the modules. */
export const withTabs = (line: string): string => line.replace(/^(?: {4})+/, (spaces) => "\t".repeat(spaces.length / 4))

/**
 * Keeps the start and the end of the declared name, which "go to definition" looks up. The columns
 * are those of the line `withTabs`.
 */
const names: Filter = (segments, text) => {
  const start = modifiers.exec(text)?.[0].length ?? 0
  const saved = text.length - withTabs(text).length
  const kept = segments.filter(([column = 0]) => column >= start).slice(0, 2)
  return kept.map((segment) => segment.with(0, (segment[0] ?? 0) - saved))
}

/** Each number is stored as its difference from the previous segment. */
const filterMappings = (
  mappings: string,
  generated: ReadonlyArray<string>,
  filter: Filter,
  removed: ReadonlySet<number>
): string => {
  const read = [0, 0, 0, 0]
  const written = [0, 0, 0, 0]
  const absolute = (text: string) => decode(text).slice(0, 4).map((step, i) => read[i] = (read[i] ?? 0) + step)
  const relative = (value: number, i: number): string => {
    const step = value - (written[i] ?? 0)
    written[i] = value
    return encode(step)
  }
  return mappings.split(";").flatMap((line, i) => {
    // The generated column starts again on each line.
    read[0] = written[0] = 0
    const segments = (line.match(/[^,]+/g) ?? []).map(absolute)
    if (removed.has(i)) return []
    return filter(segments, generated[i] ?? "").map((segment) => segment.map(relative).join("")).join(",")
  }).join(";")
}

/** Rewrites the map of a module or of its declarations, before the caller removes these lines. */
export const reduceMap = (path: string, removed: ReadonlySet<number> = new Set()): void => {
  const map = JSON.parse(readFileSync(path, "utf8"))
  const generated = readFileSync(path.replace(/\.map$/, ""), "utf8").split("\n")
  const mappings = filterMappings(map.mappings, generated, path.endsWith(".d.ts.map") ? names : lines, removed)
  writeFileSync(path, JSON.stringify({ ...map, names: [], mappings }))
}
