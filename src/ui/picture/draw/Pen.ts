/** The few operations with which the diagram is drawn, on a canvas or as SVG. */

/** The name of a CSS custom property that holds a color, without the leading `--`. */
export type Color =
  | "ground"
  | "surface"
  | "line"
  | "text"
  | "muted"
  | "accent"
  | "ok"
  | "warn"
  | "fail"
  | "warn-soft"
  | "fail-soft"
  | `term-${number}`

export interface Paint {
  readonly fill?: Color
  readonly stroke?: Color
  /** Default 1. */
  readonly width?: number
  /** Lengths of dashes and gaps. */
  readonly dash?: ReadonlyArray<number>
  /** Default 1. */
  readonly opacity?: number
}

export interface Lettering {
  readonly color: Color
  /** Default 12. */
  readonly size?: number
  readonly isBold?: boolean
  /** Default "start". */
  readonly anchor?: "start" | "middle" | "end"
  readonly opacity?: number
}

export interface Pen {
  /** Draws SVG path data, moved by (x, y). */
  readonly path: (data: string, paint: Paint, x?: number, y?: number) => void
  /** Writes a line of text with an outline in the background color, so that it covers lines. */
  readonly text: (text: string, x: number, y: number, lettering: Lettering) => void
}

/** Returns the color of a term, by its number modulo 6. */
export const colorOf = (term: number): Color => `term-${term % 6}`

export const rectangle = (x: number, y: number, width: number, height: number): string =>
  `M${x} ${y}h${width}v${height}h${-width}z`

export const segment = (x0: number, y0: number, x1: number, y1: number): string => `M${x0} ${y0}L${x1} ${y1}`

/** Estimates the width of a text. Drawing as SVG has no browser to measure it with. */
export const textWidth = (text: string, size = 12): number => text.length * size * .54

/** Shortens a text to a width. */
export const fitText = (text: string, width: number, size = 12): string => {
  const length = Math.floor(width / (size * .54))
  return text.length <= length ? text : length < 4 ? "" : `${text.slice(0, length - 1).trimEnd()}…`
}
