/** The colors that the dashboard and the picture of a run share. */
import { assert, describe, it } from "@effect/vitest"
import { readFileSync } from "node:fs"
import { readColors } from "./picture/draw/SvgPen.ts"

const colors = readColors(readFileSync(new URL("../../src/ui/style/base.css", import.meta.url), "utf8"))

/** Returns the angle of `#rrggbb` on the color wheel, in degrees. */
const hueOf = (color: string): number => {
  const [red = 0, green = 0, blue = 0] = Buffer.from(color.slice(1), "hex")
  return Math.atan2(Math.sqrt(3) * (green - blue), 2 * red - green - blue) * 180 / Math.PI
}

const named = (pattern: RegExp): ReadonlyArray<string> =>
  [...colors].flatMap(([name, values]) => pattern.test(name) ? values : [])

describe("the color of a term", () => {
  it("is far from those of warnings and failures, in light and dark", () => {
    const terms = named(/^term-/)
    const alarms = named(/^(warn|fail)$/)
    assert.deepStrictEqual([terms.length, alarms.length], [12, 4])
    const isAlarming = (color: string): boolean =>
      alarms.some((alarm) => {
        const degrees = Math.abs(hueOf(color) - hueOf(alarm))
        return Math.min(degrees, 360 - degrees) < 60
      })
    assert.deepStrictEqual(terms.filter(isAlarming), [])
  })
})
