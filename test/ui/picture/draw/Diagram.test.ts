import { assert, describe, it } from "@effect/vitest"
import { drawDiagram, drawNames } from "../../../../src/ui/picture/draw/Diagram.ts"
import { findAt, makeGeometry } from "../../../../src/ui/picture/draw/Geometry.ts"
import { makeRun } from "../../../../src/ui/picture/model/Run.ts"
import { makeScene } from "../../../../src/ui/picture/model/Scene.ts"
import { everything } from "../model/everything.ts"
import { applied } from "../recorded.ts"
import { drawStill } from "./Still.ts"
import { readColors, SvgPen } from "./SvgPen.ts"

const colors = readColors("--text: light-dark(#111, #eee);\n--surface: light-dark(#fff, #000);")

const scene = makeScene(
  makeRun({
    ...applied,
    nodes: ["n1", "<b>&", "n3"],
    calls: [{ client: "c", fromMs: 6, toMs: 14, text: "put", result: "ok", outcome: "Done" }]
  }),
  everything
)
const geometry = makeGeometry(scene, 880)

const draw = (top: number, bottom: number): string => {
  const pen = new SvgPen()
  drawDiagram(pen, scene, geometry, { top, bottom, highlighted: undefined, selected: undefined })
  drawNames(pen, scene, geometry)
  return pen.finish("An election", { top: 0, width: 880, height: 400 }, colors)
}

describe("the diagram as SVG", () => {
  it("says in words what happened, in the colors of both modes", () => {
    const svg = draw(0, scene.layout.height)
    for (const words of ["stands for election", "leads term 1", "492 ms later"]) {
      assert.include(svg, words)
    }
    assert.include(svg, ".f-text{fill:#111}")
    assert.match(svg, /prefers-color-scheme:dark\).*\.f-text\{fill:#eee\}/)
  })

  it("has the given words and times from its first event in a document", () => {
    const events = new Set([4, 5, 6])
    const labels = new Map([[5, "has a copy"]])
    const svg = drawStill(scene.run, { events, labels, title: "A write", colors })
    assert.include(svg, "has a copy")
    assert.include(svg, "<title>A write</title>")
    assert.include(svg, ">0 ms<")
    assert.notInclude(svg, "commits")
  })

  it("escapes names", () => {
    assert.include(draw(0, 10), "&lt;b&gt;&amp;")
    assert.notInclude(draw(0, 10), "<b>")
  })

  it("draws only what is visible", () => {
    assert.isBelow(draw(5000, 6000).length, draw(0, 400).length / 2)
  })
})

describe("a click", () => {
  it("finds events, calls and messages", () => {
    const { laneX, callX } = geometry
    const { heightOf } = scene.layout
    assert.deepStrictEqual(findAt(scene, geometry, laneX(1) + 3, heightOf(5) + 3), { _tag: "Event", index: 5 })
    assert.deepStrictEqual(findAt(scene, geometry, callX(0) + 2, heightOf(4) + 2), { _tag: "Call", index: 0 })
    const x = (laneX(0) + laneX(1)) / 2
    const y = (heightOf(4) + heightOf(5)) / 2
    assert.deepStrictEqual(findAt(scene, geometry, x, y), { _tag: "Message", index: 2 })
    assert.strictEqual(findAt(scene, geometry, 2, 2), undefined)
  })
})
