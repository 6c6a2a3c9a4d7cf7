/** Shows times relative to now. A tooltip has the full date and time. */
import type { VNode } from "preact"
import { wholeDuration } from "../../../services/text/Wording.ts"

const full = new Intl.DateTimeFormat(undefined, { dateStyle: "full", timeStyle: "long" })
/** Uses the 24-hour format, so that times can be compared with logs. */
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" })
const date = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short", hourCycle: "h23" })

/** Example: "in 5 min", "12 s ago", "3 days ago". */
export const relative = (atMs: number, nowMs: number): string => {
  const distance = Math.abs(atMs - nowMs)
  if (distance < 1000) return "now"
  const text = wholeDuration(distance)
  return atMs > nowMs ? `in ${text}` : `${text} ago`
}

/** Example: "14:05:10", or with the date if it is another day. */
export const absolute = (atMs: number, nowMs: number): string =>
  new Date(atMs).toDateString() === new Date(nowMs).toDateString() ? clock.format(atMs) : date.format(atMs)

export const Time = ({ atMs, nowMs }: { readonly atMs: number; readonly nowMs: number }): VNode => (
  <time dateTime={new Date(atMs).toISOString()} title={full.format(atMs)}>
    {relative(atMs, nowMs)} <span class="muted">{absolute(atMs, nowMs)}</span>
  </time>
)
