/** Differences between two texts, line by line, with Myers' algorithm. */

export interface Line {
  readonly kind: "same" | "added" | "removed"
  readonly text: string
}

/**
 * If more lines than this differ, the search stops, and the whole range between the first and the
 * last difference is shown as replaced.
 */
const changesMax = 1000

const lines = (kind: Line["kind"], texts: ReadonlyArray<string>): ReadonlyArray<Line> =>
  texts.map((text) => ({ kind, text }))

/**
 * Builds the list of lines from the result of `search`, by walking back from the end of both texts.
 * `reached[n]` has the furthest position on each diagonal after `n` added or removed lines.
 */
const trace = (
  before: ReadonlyArray<string>,
  after: ReadonlyArray<string>,
  reached: ReadonlyArray<ReadonlyMap<number, number>>
): ReadonlyArray<Line> => {
  const found: Array<Line> = []
  let x = before.length
  let y = after.length
  for (let changes = reached.length - 1; changes >= 0; changes--) {
    const from = reached[changes - 1] ?? new Map([[1, 0]])
    const diagonal = x - y
    const left = from.get(diagonal - 1) ?? -1
    const right = from.get(diagonal + 1) ?? -1
    const isAdded = diagonal === -changes || (diagonal !== changes && left < right)
    const previousX = isAdded ? right : left
    const previousY = previousX - (isAdded ? diagonal + 1 : diagonal - 1)
    while (x > Math.max(previousX, 0) && y > Math.max(previousY, 0)) {
      found.push({ kind: "same", text: before[--x] ?? "" })
      y--
    }
    if (changes === 0) break
    found.push(isAdded ? { kind: "added", text: after[--y] ?? "" } : { kind: "removed", text: before[--x] ?? "" })
  }
  return found.toReversed()
}

const search = (before: ReadonlyArray<string>, after: ReadonlyArray<string>): ReadonlyArray<Line> => {
  const reached: Array<ReadonlyMap<number, number>> = []
  let last: ReadonlyMap<number, number> = new Map([[1, 0]])
  for (let changes = 0; changes <= changesMax; changes++) {
    const positions = new Map<number, number>()
    reached.push(positions)
    for (let diagonal = -changes; diagonal <= changes; diagonal += 2) {
      const left = last.get(diagonal - 1) ?? -1
      const right = last.get(diagonal + 1) ?? -1
      let x = diagonal === -changes || (diagonal !== changes && left < right) ? right : left + 1
      while (x < before.length && x - diagonal < after.length && before[x] === after[x - diagonal]) x++
      positions.set(diagonal, x)
      if (x >= before.length && x - diagonal >= after.length) return trace(before, after, reached)
    }
    last = positions
  }
  return [...lines("removed", before), ...lines("added", after)]
}

/** Returns all lines of both texts, each marked as the same, removed or added. */
export const differences = (before: string, after: string): ReadonlyArray<Line> => {
  const a = before.split("\n")
  const b = after.split("\n")
  const max = Math.min(a.length, b.length)
  let start = 0
  while (start < max && a[start] === b[start]) start++
  let end = 0
  while (end < max - start && a[a.length - 1 - end] === b[b.length - 1 - end]) end++
  return [
    ...lines("same", a.slice(0, start)),
    ...search(a.slice(start, a.length - end), b.slice(start, b.length - end)),
    ...lines("same", a.slice(a.length - end))
  ]
}

/** A line to show, or a placeholder for a run of unchanged lines that are left out. */
export type Part = Line | { readonly kind: "omitted"; readonly lines: number }

/** Leaves out equal lines that are further than `context` lines from a difference. */
export const fold = (all: ReadonlyArray<Line>, context = 3): ReadonlyArray<Part> => {
  const isNear = new Uint8Array(all.length)
  for (const [i, { kind }] of all.entries()) {
    if (kind !== "same") isNear.fill(1, Math.max(0, i - context), i + context + 1)
  }
  const parts: Array<Part> = []
  let omitted = 0
  for (const [i, line] of all.entries()) {
    if (isNear[i] === 0) omitted++
    if (isNear[i] === 1 && omitted > 0) parts.push({ kind: "omitted", lines: omitted })
    if (isNear[i] === 1) {
      omitted = 0
      parts.push(line)
    }
  }
  return omitted > 0 ? [...parts, { kind: "omitted", lines: omitted }] : parts
}
