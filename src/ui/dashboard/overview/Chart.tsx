/**
 * Shows the current value of a metric, such as writes per second, with a chart of its last minutes.
 */
import type { VNode } from "preact"
import { figure } from "./Numbers.ts"

export interface Point {
  readonly timeMs: number
  readonly value: number | null
}

const width = 300
const height = 56

/** A gap between samples that is longer than this interrupts the line. */
const gapMs = 5000

/**
 * Returns the time range of the chart in minutes: 1 until there is more than a minute of data, and
 * then 5. A page that was just opened would otherwise show a nearly empty chart.
 */
const minutesOf = (points: ReadonlyArray<Point>): number =>
  (points.at(-1)?.timeMs ?? 0) - (points[0]?.timeMs ?? 0) > 60_000 ? 5 : 1

/** Returns the SVG path data of the chart's line. The latest point is at the right edge. */
export const pathOf = (points: ReadonlyArray<Point>, max: number): string => {
  const lengthMs = minutesOf(points) * 60_000
  const endMs = points.at(-1)?.timeMs ?? 0
  let lastMs = -Infinity
  return points.flatMap(({ timeMs, value }) => {
    if (value === null) return []
    const x = width * (1 - (endMs - timeMs) / lengthMs)
    const y = height - (height - 2) * value / max - 1
    const command = timeMs - lastMs > gapMs ? "M" : "L"
    lastMs = timeMs
    return [`${command}${x.toFixed(1)},${y.toFixed(1)}`]
  }).join("")
}

export const Chart = ({ now, points, title, unit = "" }: {
  readonly title: string
  readonly now: number | null
  readonly unit?: string
  readonly points: ReadonlyArray<Point>
}): VNode => {
  const max = Math.max(0, ...points.map(({ value }) => value ?? 0))
  const amount = (value: number): string => `${figure(value)}${unit === "" ? "" : ` ${unit}`}`
  return (
    <div class="chart">
      <h3>{title}</h3>
      <strong>{now === null ? "–" : amount(now)}</strong>
      <svg viewBox={`0 0 ${width} ${height}`} preserveAspectRatio="none" aria-hidden="true">
        <path d={pathOf(points, Math.max(max, 1))} />
      </svg>
      <p class="muted">
        <span>{minutesOf(points)} min ago</span>
        {max > 0 && <span>highest {amount(max)}</span>}
        <span>now</span>
      </p>
    </div>
  )
}
