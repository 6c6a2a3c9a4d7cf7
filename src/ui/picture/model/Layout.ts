/**
 * Places events on the vertical axis of the space-time diagram. The distance between events grows
 * with the time between them, but a long period without events is compressed to a fixed height. A
 * "height" is usually a position on this axis, in pixels from the top.
 */
import { type Filter, makeTest } from "./Filter.ts"
import { eventAt, has, receivedBy, roleName, type Run } from "./Run.ts"
import { countUpTo } from "./Values.ts"

/** A period without shown events, which is drawn compressed to a fixed height. */
export interface Fold {
  readonly top: number
  readonly bottom: number
  readonly ms: number
}

/** A part of a server's vertical line (its lane) in which the server keeps its term and role. */
export interface Stretch {
  readonly top: number
  readonly bottom: number
  readonly term: number
  readonly role: string
}

/** The vertical extent of a message's line or of a client's call. */
export interface Span {
  /** The index in the recording's `messages` or `calls`. */
  readonly index: number
  readonly top: number
  readonly bottom: number
}

export interface Layout {
  /** The shown events, ascending. */
  readonly shown: ReadonlyArray<number>
  readonly height: number
  readonly folds: ReadonlyArray<Fold>
  /**
   * Returns the vertical position at which an event is drawn. For a hidden event, returns the
   * position at which it would be drawn.
   */
  readonly heightOf: (event: number) => number
  readonly heightAt: (ms: number) => number
  readonly timeAt: (height: number) => number
}

/** A period without shown events that is longer than this is drawn as a `Fold`. */
const foldedMs = 24
const foldHeight = 40
const pixelsPerMs = 2
const stepMax = 26
/** The least distance between two events of one server. */
const stepOfNode = 25
/** The least vertical distance between sending and receiving a message, in pixels. */
const slantMin = 20
const margin = 40

/** Returns the value at `x` on the line through the points, whose `xs` and `ys` never decrease. */
const interpolate = (xs: ReadonlyArray<number>, ys: ReadonlyArray<number>, x: number): number => {
  const at = countUpTo(xs, x)
  const x0 = xs[at - 1]
  const x1 = xs[at]
  const y0 = ys[at - 1] ?? 0
  const y1 = ys[at] ?? y0
  if (x0 === undefined) return ys[0] ?? 0
  return x1 === undefined || x1 === x0 ? y0 : y0 + (y1 - y0) * (x - x0) / (x1 - x0)
}

export const layOut = (run: Run, filter: Filter): Layout => {
  const { endMs, events, nodes } = run.recording
  const isShown = makeTest(run, filter)
  const shown: Array<number> = []
  /** The height of each shown event, and NaN for the others. */
  const placed = new Float64Array(events.length).fill(Number.NaN)
  const folds: Array<Fold> = []
  const times = [0]
  const heights = [margin]
  const lowest = nodes.map(() => 0)
  let ms = 0
  let y = margin
  const advance = (toMs: number, least: number): void => {
    const past = toMs - ms
    const isFolded = past > foldedMs
    const next = Math.max(least, y + (isFolded ? foldHeight : Math.min(stepMax, past * pixelsPerMs)))
    if (isFolded) folds.push({ top: y, bottom: next, ms: past })
    ms = toMs
    y = next
    times.push(toMs)
    heights.push(next)
  }
  for (let event = 0; event < events.length; event++) {
    if (!isShown(event)) continue
    const { atMs, node } = eventAt(run, event)
    const sender = placed[receivedBy(run, event)?.sentBy ?? -1] ?? Number.NaN
    advance(atMs, Math.max((lowest[node] ?? 0) + stepOfNode, Number.isNaN(sender) ? 0 : sender + slantMin))
    lowest[node] = y
    placed[event] = y
    shown.push(event)
  }
  advance(Math.max(ms, endMs), 0)
  const heightAt = (ms: number): number => interpolate(times, heights, ms)
  return {
    shown,
    folds,
    height: y + margin,
    heightAt,
    heightOf: (event) => {
      const height = placed[event] ?? Number.NaN
      return Number.isNaN(height) ? heightAt(events[event]?.atMs ?? 0) : height
    },
    timeAt: (height) => interpolate(heights, times, height)
  }
}

/** Returns the position in `shown` of the first event that is drawn at `height` or below. */
export const findFrom = ({ heightOf, shown }: Layout, height: number): number => {
  let low = 0
  let high = shown.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (heightOf(shown[middle] ?? 0) < height) low = middle + 1
    else high = middle
  }
  return low
}

/** Returns the parts of a server's lane, from top to bottom. */
export const listStretches = (run: Run, layout: Layout, node: number): ReadonlyArray<Stretch> => {
  const changes = ["term", "role"].flatMap((path) =>
    run.values.changes(node, path).map(({ event, value }) => ({ event, path, value }))
  ).toSorted((a, b) => a.event - b.event)
  const stretches: Array<Stretch> = []
  // In a run on real processes, a server that joins later is drawn as down until it starts.
  const first = changes.find(({ path }) => path === "role")
  const isLate = first !== undefined && has(eventAt(run, first.event), "Start")
  let term = 0
  let role = isLate ? "Down" : "Follower"
  let top = 0
  const end = (bottom: number): void => {
    if (bottom > top) stretches.push({ top, bottom, term, role })
    top = bottom
  }
  for (const { event, path, value } of changes) {
    end(layout.heightOf(event))
    if (path === "role") role = value === null ? "Down" : roleName(value)
    else if (typeof value === "number") term = value
  }
  end(layout.height)
  return stretches
}

/**
 * An index that finds the spans that overlap a vertical range, including long spans that begin far
 * above it.
 */
export class Spans {
  readonly #spans: ReadonlyArray<Span>
  /** For each span, the greatest `bottom` of it and all spans before it. */
  readonly #reach: Float64Array

  constructor(spans: ReadonlyArray<Span>) {
    this.#spans = spans.toSorted((a, b) => a.top - b.top)
    this.#reach = new Float64Array(spans.length)
    let reach = 0
    for (const [i, { bottom }] of this.#spans.entries()) this.#reach[i] = reach = Math.max(reach, bottom)
  }

  within(top: number, bottom: number): ReadonlyArray<Span> {
    const found: Array<Span> = []
    for (let i = countUpTo(this.#reach, top); i < this.#spans.length; i++) {
      const span = this.#spans[i]
      if (span === undefined || span.top > bottom) break
      if (span.bottom >= top) found.push(span)
    }
    return found
  }
}
