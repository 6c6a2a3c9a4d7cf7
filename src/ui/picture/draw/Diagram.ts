/**
 * Draws the space-time diagram of a test run, or its part between two vertical positions. Time runs
 * downward, and each server has a vertical line, its *lane*. The diagram also shows faults,
 * messages, events and the calls of clients.
 */
import { findFrom } from "../model/Layout.ts"
import { eventAt, has, type Run, termAt } from "../model/Run.ts"
import type { Scene } from "../model/Scene.ts"
import { duration, label, rankedMarks } from "../model/Words.ts"
import { callWidth, type Geometry, markWidth } from "./Geometry.ts"
import { type Color, colorOf, fitText, type Pen, rectangle, segment, textWidth } from "./Pen.ts"
import { drawSymbol } from "./Symbols.ts"

export interface View {
  readonly top: number
  readonly bottom: number
  /** The events to highlight, such as the causes of an event. All others are dimmed. */
  readonly highlighted: ReadonlySet<number> | undefined
  readonly selected: number | undefined
  /**
   * The label of each event, by its index. Pictures for the docs set this to label only chosen
   * events. By default, labels are generated.
   */
  readonly labels?: ReadonlyMap<number, string>
  /** The moment from which times are counted. Default 0. */
  readonly originMs?: number
}

const dimmed = .22

const isHighlighted = ({ highlighted }: View, event: number | null): boolean =>
  highlighted === undefined || (event !== null && highlighted.has(event))

/**
 * Removes a server's name from the start of a label, because the label is drawn in that server's
 * lane anyway.
 */
const withoutName = (text: string, name: string | undefined): string =>
  name !== undefined && text.startsWith(name) ? text.slice(name.length).replace(/^(?:'s| is)? /, "") : text

const drawFaults = (pen: Pen, { faults, nodes, run }: Scene, geometry: Geometry, view: View): void => {
  for (const { bottom, index, top } of faults) {
    const fault = run.recording.faults[index]
    if (fault === undefined || bottom < view.top || top > view.bottom) continue
    const concerned = fault.nodes.length === 0 ? nodes : fault.nodes.filter((node) => nodes.includes(node))
    for (const node of concerned) {
      const x = geometry.laneX(node) - Math.min(22, geometry.lane / 2 - 2)
      const width = Math.min(geometry.lane - 6, 400)
      pen.path(rectangle(x, top, width, bottom - top), { fill: "warn-soft" })
      const text = fitText(withoutName(fault.text, run.recording.nodes[node]), width - 44)
      if (text !== "" && bottom - top > 16) pen.text(text, x + 40, top + 14, { color: "warn" })
    }
  }
}

const drawFolds = (pen: Pen, { layout }: Scene, { left, width }: Geometry, view: View): void => {
  for (const { bottom, ms, top } of layout.folds) {
    if (bottom < view.top || top > view.bottom) continue
    const y = (top + bottom) / 2
    pen.path(segment(left - 4, y, width - 8, y), { stroke: "line", dash: [2, 6], width: 1.5 })
    pen.text(`${duration(ms)}${left > 60 ? " later" : ""}`, left - 12, y + 4, {
      color: "muted",
      anchor: "end",
      size: 10
    })
  }
}

const drawLanes = (pen: Pen, { stretches }: Scene, { laneX }: Geometry, view: View): void => {
  for (const [node, parts] of stretches) {
    const x = laneX(node)
    for (const { bottom, role, term, top } of parts) {
      if (bottom < view.top || top > view.bottom) continue
      const from = Math.max(top, view.top - 50)
      const to = Math.min(bottom, view.bottom + 50)
      const color = colorOf(term)
      if (role === "Down") pen.path(segment(x, from, x, to), { stroke: "muted", width: 1.5, dash: [1, 7] })
      else if (role === "Leader") pen.path(rectangle(x - 9, from, 18, to - from), { fill: color, opacity: .35 })
      pen.path(segment(x, from, x, to), {
        stroke: color,
        width: role === "Down" ? 0.01 : 3,
        ...role === "Candidate" || role === "PreCandidate" ? { dash: [6, 6] } : {}
      })
    }
  }
}

/** The values of a message's `fate` that mean it was lost. */
const losses: ReadonlySet<string> = new Set(["Lost", "Cut", "Down"])

const cross = "M-5 -5l10 10M5 -5l-10 10"

const drawMessages = (pen: Pen, { messages, run }: Scene, { laneX }: Geometry, view: View): void => {
  for (const { bottom, index, top } of messages.within(view.top, view.bottom)) {
    const message = run.recording.messages[index]
    if (message === undefined) continue
    const { fate, from, isHeartbeat, receivedBy, sentBy, term, to } = message
    const isLost = losses.has(fate)
    const isClear = isHighlighted(view, sentBy) &&
      (isLost ? view.highlighted === undefined : isHighlighted(view, receivedBy))
    const opacity = isClear ? (isHeartbeat ? .5 : .9) : dimmed
    const x0 = laneX(from)
    const x1 = laneX(to)
    const reach = isLost ? .6 : 1
    const x = x0 + (x1 - x0) * reach
    const y = top + (bottom - top) * reach
    const color: Color = isLost ? "fail" : colorOf(term)
    const width = isClear && view.highlighted !== undefined ? 2.2 : 1.3
    pen.path(segment(x0, top, x, y), { stroke: color, width, opacity, ...isLost ? { dash: [4, 4] } : {} })
    if (isLost) pen.path(cross, { stroke: "fail", width: 2, opacity }, x, y)
    else drawArrow(pen, { x0, x1, top, bottom }, { color, opacity })
  }
}

/** Draws the head of an arrow just before the lane of the receiver. */
const drawArrow = (
  pen: Pen,
  { bottom, top, x0, x1 }: { readonly x0: number; readonly x1: number; readonly top: number; readonly bottom: number },
  { color, opacity }: { readonly color: Color; readonly opacity: number }
): void => {
  const length = Math.hypot(x1 - x0, bottom - top)
  const dx = (x1 - x0) / length
  const dy = (bottom - top) / length
  const x = x1 - dx * 9
  const y = bottom - dy * 9
  const bx = x - dx * 8
  const by = y - dy * 8
  pen.path(`M${x} ${y}L${bx - dy * 3.5} ${by + dx * 3.5}L${bx + dy * 3.5} ${by - dx * 3.5}z`, { fill: color, opacity })
}

/** Returns true for events that deserve a label even if nothing is highlighted. */
const isImportant = (run: Run, event: number): boolean =>
  (["Violation", "Crash", "Start", "Pause", "Resume", "Leader", "Election", "StepDown", "Members"] as const)
    .some((mark) => has(eventAt(run, event), mark))

/**
 * Returns the vertical offset of an event's label, which keeps it clear of message lines. The label
 * stands below a message that arrives from the right, and above one that leaves to the right.
 */
const shiftLabel = ({ messages, nodes, run }: Scene, event: number, y: number): number => {
  const { node } = eventAt(run, event)
  const isRight = (other: number): boolean => nodes.indexOf(other) > nodes.indexOf(node)
  const drawn = messages.within(y - 1, y + 1).flatMap(({ index }) => run.recording.messages[index] ?? [])
  const arrives = drawn.some(({ from, receivedBy }) => receivedBy === event && isRight(from))
  const leaves = drawn.some(({ sentBy, to }) => sentBy === event && isRight(to))
  return arrives === leaves ? 0 : arrives ? 6 : -6
}

const drawLabel = (
  pen: Pen,
  scene: Scene,
  geometry: Geometry,
  view: View,
  event: number,
  at: readonly [number, number]
) => {
  const { run } = scene
  const [end, y] = at
  const isNamed = view.selected === event
    || (view.highlighted === undefined ? isImportant(run, event) : isHighlighted(view, event))
  const whole = view.labels === undefined ? isNamed ? label(run, event) : "" : view.labels.get(event) ?? ""
  const text = fitText(whole, geometry.lane - (end - geometry.laneX(eventAt(run, event).node)) - 30)
  if (text === "" || (text !== whole && text.length < 8)) return
  const top = y + shiftLabel(scene, event, y)
  // A rectangle in the background color hides the message lines behind the text.
  pen.path(rectangle(end + 12, top - 6, textWidth(text) + 4, 12), { fill: "surface", opacity: .85 })
  pen.text(text, end + 14, top + 4, { color: "text", isBold: view.selected === event || isImportant(run, event) })
}

const drawEvent = (pen: Pen, scene: Scene, geometry: Geometry, view: View, event: number, y: number): void => {
  const { run } = scene
  const { node } = eventAt(run, event)
  const x = geometry.laneX(node)
  // A picture for the docs (`view.labels`) should need few symbols explained. So only labelled
  // events get a symbol there, and only their most important one.
  const marks = view.labels === undefined
    ? rankedMarks(run, event)
    : rankedMarks(run, event).slice(0, view.labels.has(event) ? 1 : 0)
  const opacity = isHighlighted(view, event) ? 1 : dimmed
  const color = colorOf(termAt(run, node, event))
  const end = x + Math.max(0, marks.length - 1) * markWidth
  if (view.selected === event) {
    const ring = `M${x} ${y - 12}H${end}a12 12 0 0 1 0 24H${x}a12 12 0 0 1 0 -24z`
    pen.path(ring, { fill: "surface", stroke: "accent", width: 2.5 })
  }
  if (marks.length === 0) pen.path("M-3 0a3 3 0 1 0 6 0a3 3 0 1 0 -6 0z", { fill: color, opacity }, x, y)
  for (const [i, mark] of marks.entries()) drawSymbol(pen, mark, color, x + i * markWidth, y, opacity)
  drawLabel(pen, scene, geometry, view, event, [end, y])
}

const drawCalls = (pen: Pen, { calls, run }: Scene, { callX }: Geometry, view: View): void => {
  for (const { bottom, index, top } of calls.within(view.top, view.bottom)) {
    const outcome = run.recording.calls[index]?.outcome
    const color: Color = outcome === "Done" ? "ok" : outcome === "NotApplied" ? "muted" : "warn"
    pen.path(rectangle(callX(index), top, callWidth, Math.max(4, bottom - top)), {
      fill: color,
      opacity: view.highlighted === undefined ? .8 : .35
    })
  }
}

/**
 * Writes the times of events on the axis. It skips a time that would be too close to the previous
 * one, unless its event is selected.
 */
const drawTimes = (pen: Pen, { layout, run }: Scene, { left }: Geometry, view: View): void => {
  let last = -Infinity
  for (let i = findFrom(layout, view.top - 40); i < layout.shown.length; i++) {
    const event = layout.shown[i] ?? 0
    const y = layout.heightOf(event)
    if (y > view.bottom) break
    if (y - last < 40 && view.selected !== event) continue
    last = y
    const ms = (eventAt(run, event).atMs - (view.originMs ?? 0)).toLocaleString("en", {
      maximumFractionDigits: left > 60 && view.originMs === undefined ? 1 : 0
    })
    pen.text(`${ms}${left > 60 ? " ms" : ""}`, left - 12, y + 4, { color: "muted", anchor: "end", size: 11 })
  }
}

/** Draws a line across the diagram at the violation, if there is one. */
const drawViolation = (pen: Pen, { layout, run }: Scene, { left, width }: Geometry): void => {
  const { violation } = run.recording
  if (violation === null) return
  const y = violation.event === null ? layout.heightAt(violation.atMs) : layout.heightOf(violation.event)
  pen.path(segment(left - 8, y, width - 8, y), { stroke: "fail", width: 1.5, opacity: .7 })
}

export const drawDiagram = (pen: Pen, scene: Scene, geometry: Geometry, view: View): void => {
  const { layout } = scene
  drawFaults(pen, scene, geometry, view)
  drawFolds(pen, scene, geometry, view)
  drawLanes(pen, scene, geometry, view)
  drawViolation(pen, scene, geometry)
  drawMessages(pen, scene, geometry, view)
  drawCalls(pen, scene, geometry, view)
  drawTimes(pen, scene, geometry, view)
  for (let i = findFrom(layout, view.top - 20); i < layout.shown.length; i++) {
    const event = layout.shown[i] ?? 0
    const y = layout.heightOf(event)
    if (y > view.bottom + 20) break
    drawEvent(pen, scene, geometry, view, event, y)
  }
}

/** Writes the names of the servers above their lanes. */
export const drawNames = (pen: Pen, { columnCount, nodes, run }: Scene, geometry: Geometry, top = 0): void => {
  for (const node of nodes) {
    pen.text(run.recording.nodes[node] ?? "", geometry.laneX(node), top + 20, {
      color: "text",
      anchor: "middle",
      size: 14,
      isBold: true
    })
  }
  if (columnCount > 0 && geometry.width > 560) {
    pen.text("clients", geometry.width - 8, top + 20, { color: "muted", anchor: "end" })
  }
}
