/** Draws a few events of a run as an SVG file for a document. */
import { drawDiagram, drawNames } from "../../../../src/ui/picture/draw/Diagram.ts"
import { makeGeometry } from "../../../../src/ui/picture/draw/Geometry.ts"
import { eventAt, type Run } from "../../../../src/ui/picture/model/Run.ts"
import { makeScene } from "../../../../src/ui/picture/model/Scene.ts"
import { everything } from "../model/everything.ts"
import { SvgPen } from "./SvgPen.ts"

interface Options {
  /** Describes the picture for screen readers. */
  readonly title: string
  /** The events that are drawn. */
  readonly events: ReadonlySet<number>
  /** The words beside some of the events. */
  readonly labels: ReadonlyMap<number, string>
  readonly colors: ReadonlyMap<string, readonly [light: string, dark: string]>
}

/** The width of a README in pixels. */
const width = 880

/** The height of the servers' names. */
const namesHeight = 34

/** Returns the file. Times are counted from the first event. */
export const drawStill = (run: Run, { colors, events, labels, title }: Options): string => {
  const scene = makeScene(run, { ...everything, only: events })
  const { heightOf, shown } = scene.layout
  const first = shown[0] ?? 0
  const top = heightOf(first) - namesHeight - 14
  const bottom = heightOf(shown.at(-1) ?? first) + 14
  const geometry = makeGeometry(scene, width)
  const pen = new SvgPen()
  pen.path(`M0 ${top}h${width}v${bottom - top}h${-width}z`, { fill: "surface" })
  const originMs = eventAt(run, first).atMs
  drawDiagram(pen, scene, geometry, { top, bottom, highlighted: undefined, selected: undefined, labels, originMs })
  pen.path(`M0 ${top}h${width}v${namesHeight}h${-width}z`, { fill: "surface" })
  drawNames(pen, scene, geometry, top)
  return pen.finish(title, { top, width, height: bottom - top }, colors)
}
