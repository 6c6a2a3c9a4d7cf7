/** Draws the diagram as an SVG file that follows the reader's light or dark mode. */
import type { Color, Lettering, Paint, Pen } from "../../../../src/ui/picture/draw/Pen.ts"

const escapeText = (text: string): string =>
  text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;").replaceAll("\"", "&quot;")

const round = (value: number): number => Math.round(value * 10) / 10

/** Rounds the numbers of path data. */
const roundPath = (data: string): string => data.replaceAll(/-?\d+\.\d+/g, (number) => String(round(Number(number))))

/** Reads the colors of both modes from the text of `base.css`. */
export const readColors = (css: string): ReadonlyMap<string, readonly [light: string, dark: string]> =>
  new Map(
    [...css.matchAll(/--([\w-]+): light-dark\((#\w+), (#\w+)\)/g)].map(([, name = "", light = "", dark = ""]) => [
      name,
      [light, dark]
    ])
  )

export class SvgPen implements Pen {
  readonly #parts: Array<string> = []
  readonly #used = new Set<Color>()

  readonly path = (data: string, paint: Paint, x = 0, y = 0): void => {
    const { dash, fill, opacity = 1, stroke, width = 1 } = paint
    const classes = [
      fill === undefined ? "n" : this.#use("f", fill),
      ...stroke === undefined ? [] : [this.#use("s", stroke)]
    ]
    this.#parts.push(
      `<path class="${classes.join(" ")}" d="${roundPath(data)}"`
        + (x === 0 && y === 0 ? "" : ` transform="translate(${round(x)} ${round(y)})"`)
        + (stroke === undefined || width === 1 ? "" : ` stroke-width="${width}"`)
        + (dash === undefined ? "" : ` stroke-dasharray="${dash.join(" ")}"`)
        + (opacity === 1 ? "" : ` opacity="${opacity}"`) + "/>"
    )
  }

  readonly text = (text: string, x: number, y: number, lettering: Lettering): void => {
    const { anchor = "start", color, isBold = false, opacity = 1, size = 12 } = lettering
    this.#use("s", "surface")
    this.#parts.push(
      `<text class="${this.#use("f", color)}" x="${round(x)}" y="${round(y)}"`
        + (size === 12 ? "" : ` font-size="${size}"`) + (isBold ? ` font-weight="600"` : "")
        + (anchor === "start" ? "" : ` text-anchor="${anchor}"`)
        + (opacity === 1 ? "" : ` opacity="${opacity}"`) + `>${escapeText(text)}</text>`
    )
  }

  #use(kind: "f" | "s", color: Color): string {
    this.#used.add(color)
    return `${kind}-${color}`
  }

  /** Returns the file. `title` describes the picture for screen readers. */
  finish(
    title: string,
    { height, top, width }: { readonly top: number; readonly width: number; readonly height: number },
    colors: ReadonlyMap<string, readonly [light: string, dark: string]>
  ): string {
    const rules = (mode: 0 | 1): string =>
      [...this.#used].toSorted().map((name) => {
        const color = colors.get(name)?.[mode] ?? "#888"
        return `.f-${name}{fill:${color}}.s-${name}{stroke:${color}}`
      }).join("") + `text{stroke:${colors.get("surface")?.[mode] ?? "#fff"}}`
    return [
      `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 ${round(top)} ${width} ${round(height)}"`
      + ` role="img" font-family="system-ui, 'Segoe UI', Roboto, Helvetica, Arial, sans-serif" font-size="12">`,
      `<title>${escapeText(title)}</title>`,
      `<style>.n{fill:none}path{stroke-linejoin:round;stroke-linecap:round}`
      + `text{stroke-width:3px;paint-order:stroke;stroke-linejoin:round}${rules(0)}`
      + `@media(prefers-color-scheme:dark){${rules(1)}}</style>`,
      ...this.#parts,
      "</svg>\n"
    ].join("\n")
  }
}
