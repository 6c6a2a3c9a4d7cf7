/** The symbols of events, as SVG paths around (0, 0) that fit into 16 × 16 pixels. */
import type { Mark } from "../../../testing/picture/Recording.ts"
import type { Color, Pen } from "./Pen.ts"

interface Symbol {
  /** A closed shape, filled with the symbol's color, or with the background color if `isHollow`. */
  readonly shape: string
  readonly isHollow?: boolean
  /** Lines on top of the shape. */
  readonly lines?: string
  /** Default: the color of the term. */
  readonly color?: Color
}

const circle = "M-7 0a7 7 0 1 0 14 0a7 7 0 1 0 -14 0z"
const square = "M-6 -6h12v12h-12z"

const symbols: { readonly [M in Mark]: Symbol } = {
  Violation: { shape: "M0 -8L8.5 7h-17z", lines: "M0 -3v5M0 4.2v.8", color: "fail" },
  Crash: { shape: circle, lines: "M-3 -3l6 6M3 -3l-6 6", color: "fail" },
  Start: { shape: circle, lines: "M0 4v-8M-3 -1l3 -3l3 3", color: "ok" },
  Pause: { shape: circle, lines: "M-2 -3v6M2 -3v6", color: "warn" },
  Resume: { shape: circle, lines: "M-1.5 -3l4 3l-4 3z", color: "ok" },
  Leader: { shape: "M-8 6v-11l4.5 4l3.5 -6l3.5 6l4.5 -4v11z" },
  Election: { shape: "M0 -7.5L8 6.5h-16z", isHollow: true },
  StepDown: { shape: "M0 7.5L8 -6.5h-16z", isHollow: true },
  Vote: { shape: circle, isHollow: true, lines: "M-3 0l2 2.5l4 -5" },
  Members: { shape: circle, isHollow: true, lines: "M-3.5 0h7M0 -3.5v7" },
  Snapshot: { shape: square, isHollow: true, lines: "M-2.5 -2.5h5v5h-5z" },
  Append: { shape: "M-5 -5h10v10h-10z", isHollow: true },
  Sync: { shape: "M-5 -5h10v10h-10z" },
  Commit: { shape: "M0 -7l7 7l-7 7l-7 -7z" },
  Apply: { shape: "M-5 0a5 5 0 1 0 10 0a5 5 0 1 0 -10 0z" }
}

/**
 * Draws the symbol for a kind of event (a `Mark`). `term` is the color of the event's term, which
 * is used if the symbol has no color of its own.
 */
export const drawSymbol = (pen: Pen, mark: Mark, term: Color, x: number, y: number, opacity = 1): void => {
  const { color = term, isHollow = false, lines, shape } = symbols[mark]
  pen.path(shape, { fill: "surface", stroke: "surface", width: 4 }, x, y)
  pen.path(shape, { fill: isHollow ? "surface" : color, stroke: color, width: 1.6, opacity }, x, y)
  if (lines !== undefined) pen.path(lines, { stroke: isHollow ? color : "surface", width: 1.8, opacity }, x, y)
}
