/** Draws the diagram on a canvas, in the colors of the page. */
import type { Color, Pen } from "./Pen.ts"

/** Returns a function that gives the current value of a color, in light or dark mode. */
export const readPalette = (element: Element): (color: Color) => string => {
  const probe = document.createElement("span")
  element.append(probe)
  const known = new Map<Color, string>()
  // Read each color through the probe's `color`, because `getComputedStyle` doesn't resolve
  // `light-dark` in a custom property.
  const find = (color: Color): string => {
    probe.style.color = `var(--${color})`
    return getComputedStyle(probe).color
  }
  for (const color of names) known.set(color, find(color))
  probe.remove()
  return (color) => known.get(color) ?? "#888"
}

const names: ReadonlyArray<Color> = [
  "ground",
  "surface",
  "line",
  "text",
  "muted",
  "accent",
  "ok",
  "warn",
  "fail",
  "warn-soft",
  "fail-soft",
  "term-0",
  "term-1",
  "term-2",
  "term-3",
  "term-4",
  "term-5"
]

const paths = new Map<string, Path2D>()

/**
 * Returns the `Path2D` for SVG path data. It is cached, because the same symbols are drawn again
 * and again.
 */
const findPath = (data: string): Path2D => {
  const found = paths.get(data)
  if (found !== undefined) return found
  const path = new Path2D(data)
  paths.set(data, path)
  return path
}

export const canvasPen = (context: CanvasRenderingContext2D, palette: (color: Color) => string): Pen => {
  context.lineJoin = "round"
  context.lineCap = "round"
  return {
    path: (data, { dash = [], fill, opacity = 1, stroke, width = 1 }, x, y) => {
      const isSymbol = x !== undefined && y !== undefined
      const path = isSymbol ? findPath(data) : new Path2D(data)
      context.globalAlpha = opacity
      if (isSymbol) context.translate(x, y)
      if (fill !== undefined) {
        context.fillStyle = palette(fill)
        context.fill(path)
      }
      if (stroke !== undefined) {
        context.strokeStyle = palette(stroke)
        context.lineWidth = width
        context.setLineDash([...dash])
        context.stroke(path)
      }
      if (isSymbol) context.translate(-x, -y)
    },
    text: (text, x, y, { anchor = "start", color, isBold = false, opacity = 1, size = 12 }) => {
      context.font = `${isBold ? 600 : 400} ${size}px system-ui, "Segoe UI", Roboto, "DejaVu Sans", sans-serif`
      context.textAlign = anchor === "middle" ? "center" : anchor
      context.setLineDash([])
      context.globalAlpha = 1
      context.strokeStyle = palette("surface")
      context.lineWidth = 3
      context.strokeText(text, x, y)
      context.globalAlpha = opacity
      context.fillStyle = palette(color)
      context.fillText(text, x, y)
    }
  }
}
