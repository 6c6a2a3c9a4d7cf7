/**
 * Computes the x positions of the diagram's columns: one *lane* for each server, and the bars for
 * the calls of clients. Also finds what lies under the pointer.
 */
import { findFrom } from "../model/Layout.ts"
import { eventAt } from "../model/Run.ts"
import type { Scene } from "../model/Scene.ts"

export interface Geometry {
  readonly width: number
  /** The x position at which the column of times ends and the lanes begin. */
  readonly left: number
  /** The width of one server's lane, including the space for the labels of its events. */
  readonly lane: number
  readonly laneX: (node: number) => number
  readonly callX: (call: number) => number
}

export const callWidth = 6
const columnWidth = 9

export const makeGeometry = ({ columnCount, columns, nodes }: Scene, width: number): Geometry => {
  const left = width < 560 ? 58 : 84
  const right = columnCount === 0 ? 12 : columnCount * columnWidth + 20
  const lane = Math.max(40, (width - left - right) / Math.max(1, nodes.length))
  // In a wide lane, put the server's line left of the middle, because labels stand on its right.
  const share = lane > 140 ? Math.min(.3, 60 / lane) : .5
  return {
    width,
    left,
    lane,
    laneX: (node) => left + lane * (nodes.indexOf(node) + share),
    callX: (call) => width - right + 12 + (columns.get(call) ?? 0) * columnWidth
  }
}

export type Hit = { readonly _tag: "Event" | "Message" | "Call"; readonly index: number }

const findEvent = (scene: Scene, geometry: Geometry, x: number, y: number, reach: number): number | undefined => {
  const { layout, run } = scene
  const { heightOf, shown } = layout
  let best: number | undefined
  let least = reach
  for (let i = findFrom(layout, y - reach); i < shown.length; i++) {
    const event = shown[i] ?? 0
    const top = heightOf(event)
    if (top > y + reach) break
    const { marks, node } = eventAt(run, event)
    const past = x - geometry.laneX(node)
    // The symbols of an event stand side by side to the right, so measure from the nearest one.
    const across = past > 0 ? Math.max(0, past - Math.max(0, marks.length - 1) * markWidth) : -past
    const distance = Math.hypot(across, top - y)
    if (distance < least) {
      best = event
      least = distance
    }
  }
  return best
}

/** The horizontal distance between two symbols of the same event, in pixels. */
export const markWidth = 17

/**
 * Returns the event, call or message at a point. The nearest event within `reach` pixels takes
 * precedence over a call, and a call over a message.
 */
export const findAt = (scene: Scene, geometry: Geometry, x: number, y: number, reach = 14): Hit | undefined => {
  const event = findEvent(scene, geometry, x, y, reach)
  if (event !== undefined) return { _tag: "Event", index: event }
  const call = scene.calls.within(y - 2, y + 2).find(({ index }) =>
    Math.abs(x - geometry.callX(index) - callWidth / 2) < 6
  )
  if (call !== undefined) return { _tag: "Call", index: call.index }
  const message = scene.messages.within(y, y).find(({ bottom, index, top }) => {
    const found = scene.run.recording.messages[index]
    if (found === undefined) return false
    const from = geometry.laneX(found.from)
    const to = geometry.laneX(found.to)
    return Math.abs(from + (to - from) * (y - top) / Math.max(1, bottom - top) - x) < 12
  })
  return message === undefined ? undefined : { _tag: "Message", index: message.index }
}
