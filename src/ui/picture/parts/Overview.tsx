/**
 * A minimap of the whole run, in a narrow column. Clicking or dragging in it scrolls the diagram.
 */
import type { VNode } from "preact"
import { useRef } from "preact/hooks"
import { colorOf, type Pen, rectangle, segment } from "../draw/Pen.ts"
import type { Scene, Window } from "../model/Scene.ts"
import { violationEvent } from "../model/Steps.ts"
import { useCanvas, useSize } from "./useCanvas.ts"

interface Props {
  readonly scene: Scene
  readonly view: Window
  readonly selected: number
  readonly onScroll: (top: number) => void
}

/**
 * Returns a function that tells whether a rectangle in a server's column is worth drawing. It must
 * end at least half a pixel below the last one drawn there, because a long run can have thousands
 * of rectangles per pixel.
 */
const makeIsVisible = (): (node: number, bottom: number) => boolean => {
  const drawn = new Map<number, number>()
  return (node, bottom) => {
    if (bottom < (drawn.get(node) ?? -1) + .5) return false
    drawn.set(node, bottom)
    return true
  }
}

const drawOverview = (
  pen: Pen,
  { faults, layout, nodes, run, stretches }: Scene,
  width: number,
  height: number
): void => {
  const scale = height / layout.height
  const lane = (width - 8) / nodes.length
  const xOf = (node: number): number => 4 + lane * (nodes.indexOf(node) + .5)
  const isFaultVisible = makeIsVisible()
  for (const { bottom, index, top } of faults) {
    for (const node of run.recording.faults[index]?.nodes ?? []) {
      if (!nodes.includes(node) || !isFaultVisible(node, bottom * scale)) continue
      pen.path(rectangle(xOf(node) - lane / 2, top * scale, lane, Math.max(1, (bottom - top) * scale)), {
        fill: "warn-soft"
      })
    }
  }
  const isVisible = makeIsVisible()
  for (const [node, parts] of stretches) {
    for (const { bottom, role, term, top } of parts) {
      if (role === "Down" || !isVisible(node, bottom * scale)) continue
      const broad = role === "Leader" ? Math.min(8, lane - 2) : 2
      pen.path(rectangle(xOf(node) - broad / 2, top * scale, broad, Math.max(.5, (bottom - top) * scale)), {
        fill: colorOf(term)
      })
    }
  }
  if (run.recording.violation !== null) {
    const y = layout.heightOf(violationEvent(run)) * scale
    pen.path(segment(2, y, width - 2, y), { stroke: "fail", width: 3 })
  }
}

export const Overview = ({ onScroll, scene, selected, view }: Props): VNode => {
  const box = useRef<HTMLDivElement>(null)
  const canvas = useRef<HTMLCanvasElement>(null)
  const size = useSize(box)
  const scale = size.height / scene.layout.height
  useCanvas(canvas, size, (pen) => drawOverview(pen, scene, size.width, size.height), [scene])
  const move = (event: PointerEvent): void => {
    const top = box.current?.getBoundingClientRect().top ?? 0
    if (event.buttons !== 0) onScroll((event.clientY - top) / scale - view.height / 2)
  }
  return (
    <div
      class="overview"
      ref={box}
      aria-hidden="true"
      onPointerDown={(event) => {
        event.currentTarget.setPointerCapture(event.pointerId)
        move(event)
      }}
      onPointerMove={move}
    >
      <canvas ref={canvas} style={{ width: `${size.width}px`, height: `${size.height}px` }} />
      <span class="selected" style={{ top: `${scene.layout.heightOf(selected) * scale}px` }} />
      <span
        class="window"
        style={{ top: `${view.top * scale}px`, height: `${Math.max(6, Math.min(size.height, view.height * scale))}px` }}
      />
    </div>
  )
}
