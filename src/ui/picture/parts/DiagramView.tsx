/**
 * The scrollable space-time diagram. Its canvas is only as large as the visible area, and is
 * redrawn on every scroll.
 */
import type { RefObject, VNode } from "preact"
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks"
import { drawDiagram, drawNames } from "../draw/Diagram.ts"
import { findAt, type Hit, makeGeometry } from "../draw/Geometry.ts"
import type { Pen } from "../draw/Pen.ts"
import type { Run } from "../model/Run.ts"
import type { Scene, Window } from "../model/Scene.ts"
import { moment, sentence } from "../model/Words.ts"
import { useCanvas, useSize } from "./useCanvas.ts"
import type { SetPosition } from "./usePosition.ts"

/** The height of the servers' names above the diagram. */
const namesHeight = 30

interface Props {
  readonly scene: Scene
  readonly selected: number
  readonly highlighted: ReadonlySet<number> | undefined
  readonly onSelect: SetPosition
  readonly onView: (view: Window) => void
  /** This component sets `current` to a function with which its parent can scroll the diagram. */
  readonly scrollTo: { current: (top: number) => void }
}

const describeHit = (run: Run, { _tag, index }: Hit): string => {
  const { calls, messages, nodes } = run.recording
  if (_tag === "Event") return sentence(run, index)
  if (_tag === "Call") return `${calls[index]?.client ?? ""}: ${calls[index]?.text ?? ""}`
  const message = messages[index]
  if (message === undefined) return ""
  const undelivered = message.fate === "UnderWay" ? ", still on the way" : ", lost"
  const end = message.fate === "Delivered" ? `, ${moment(message.endMs - message.sentMs)} on the way` : undelivered
  return `${message.kind} from ${nodes[message.from] ?? "?"} to ${nodes[message.to] ?? "?"}: ${message.text}${end}`
}

/** Selects what was clicked: an event, a call, or the event at the end of a message. */
const selectHit = (run: Run, { _tag, index }: Hit, set: SetPosition): void => {
  if (_tag === "Event") return set({ event: index, call: undefined })
  if (_tag === "Call") return set({ call: index })
  const message = run.recording.messages[index]
  const event = message?.receivedBy ?? message?.sentBy
  if (typeof event === "number") set({ event, call: undefined })
}

/** Scrolls the selected event to the middle of the view if it is out of sight or near an edge. */
const useSelectedInSight = (
  area: RefObject<HTMLElement | null>,
  { layout }: Scene,
  selected: number,
  height: number
): void => {
  useLayoutEffect(() => {
    const { current } = area
    if (current === null || height === 0) return
    const y = layout.heightOf(selected)
    const { scrollTop } = current
    if (y < scrollTop + 40 || y > scrollTop + height - namesHeight - 40) current.scrollTop = y - height * .55
  }, [area, layout, selected, height])
}

interface Pointed {
  readonly text: string
  readonly x: number
  readonly y: number
}

/** A tooltip for what is under the pointer. It opens towards the side with more room. */
const Tip = ({ tip: { text, x, y }, width }: { readonly tip: Pointed; readonly width: number }): VNode => {
  const side = x > width / 2 ? { right: `${width - x}px` } : { left: `${x}px` }
  return <p class="tip" aria-hidden="true" style={{ top: `${y + 16}px`, ...side }}>{text}</p>
}

export const DiagramView = (props: Props): VNode => {
  const { highlighted, onSelect, onView, scene, scrollTo, selected } = props
  const area = useRef<HTMLDivElement>(null)
  const canvas = useRef<HTMLCanvasElement>(null)
  const size = useSize(area)
  const [top, setTop] = useState(0)
  const [tip, setTip] = useState<Pointed>()
  const geometry = useMemo(() => makeGeometry(scene, size.width), [scene, size.width])
  useSelectedInSight(area, scene, selected, size.height)
  useEffect(() => onView({ top, height: size.height - namesHeight }), [top, size.height])
  scrollTo.current = (to) => {
    if (area.current !== null) area.current.scrollTop = to
  }
  useCanvas(canvas, size, (pen: Pen) => {
    const context = canvas.current?.getContext("2d")
    context?.save()
    context?.translate(0, namesHeight - top)
    drawDiagram(pen, scene, geometry, { top, bottom: top + size.height, highlighted, selected })
    context?.restore()
    pen.path(`M0 0h${size.width}v${namesHeight}h${-size.width}z`, { fill: "surface" })
    drawNames(pen, scene, geometry)
  })
  const findHit = ({ clientX, clientY }: MouseEvent): Hit | undefined => {
    const box = canvas.current?.getBoundingClientRect()
    return box === undefined
      ? undefined
      : findAt(scene, geometry, clientX - box.left, clientY - box.top + top - namesHeight)
  }
  const moved = (event: MouseEvent): void => {
    const hit = findHit(event)
    const box = event.currentTarget instanceof Element ? event.currentTarget.getBoundingClientRect() : undefined
    setTip(
      hit === undefined || box === undefined
        ? undefined
        : { text: describeHit(scene.run, hit), x: event.clientX - box.left, y: event.clientY - box.top }
    )
  }
  const clicked = (event: MouseEvent): void => {
    const hit = findHit(event)
    if (hit !== undefined) selectHit(scene.run, hit, onSelect)
  }
  return (
    <div class="view">
      {/* Screen readers use the list of events, which says the same. */}
      <div
        class="area"
        ref={area}
        tabIndex={0}
        role="img"
        aria-label="Diagram of the run. The list of events says the same as text."
        onScroll={({ currentTarget }) => setTop(currentTarget.scrollTop)}
        onPointerMove={moved}
        onPointerLeave={() => setTip(undefined)}
        onClick={clicked}
        style={{ cursor: tip === undefined ? "default" : "pointer" }}
      >
        <canvas ref={canvas} style={{ width: `${size.width}px`, height: `${size.height}px` }} />
        <div style={{ height: `${Math.max(0, scene.layout.height + namesHeight - size.height)}px` }} />
      </div>
      {tip !== undefined && <Tip tip={tip} width={size.width} />}
    </div>
  )
}
