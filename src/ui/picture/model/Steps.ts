/**
 * Finds the event to select when the user steps forward or back, or jumps to an election, fault or
 * violation.
 */
import type { Mark } from "../../../testing/picture/Recording.ts"
import { eventAt, type Run } from "./Run.ts"
import { countUpTo } from "./Values.ts"

export type Direction = -1 | 1

/**
 * The events through which the selection steps: all shown events, those of the selected event's
 * server, or the causes of an event.
 */
export type Along = "All" | "Server" | "Cause"

/** Returns the next element of an ascending list after `from`, or the previous one before it. */
export const stepIn = (events: ReadonlyArray<number>, from: number, direction: Direction): number | undefined =>
  direction === 1 ? events[countUpTo(events, from)] : events[countUpTo(events, from - 1) - 1]

/** Like `stepIn`, but only among the events of the server on which `from` happened. */
export const stepOfServer = (
  run: Run,
  events: ReadonlyArray<number>,
  from: number,
  direction: Direction
): number | undefined => {
  const { node } = eventAt(run, from)
  let at = stepIn(events, from, direction)
  while (at !== undefined && eventAt(run, at).node !== node) at = stepIn(events, at, direction)
  return at
}

export type Target = "Election" | "Fault" | "Violation"

const targets: { readonly [T in Target]: ReadonlyArray<Mark> } = {
  Election: ["Election", "Leader"],
  Fault: ["Crash", "Pause"],
  Violation: ["Violation"]
}

/** Returns the events that the button for `target` jumps between, in ascending order. */
export const listTargets = (run: Run, target: Target): ReadonlyArray<number> => {
  const { events, faults, violation } = run.recording
  const marked = events.flatMap(({ marks }, event) =>
    targets[target].some((mark) => marks.includes(mark)) ? [event] : []
  )
  // Some faults, such as a partition, have no event of their own. So also jump to the first event
  // after the start of each fault.
  const begun = target === "Fault"
    ? faults.map(({ fromMs }) => Math.min(countUpTo(run.times, fromMs), events.length - 1))
    : []
  const broken = target === "Violation" && violation !== null ? [violationEvent(run)] : []
  return [...new Set([...marked, ...begun, ...broken])].filter((event) => event >= 0).toSorted((a, b) => a - b)
}

/**
 * Returns the event that violated a checked property, or the last event before the violation if no
 * single event did. Returns -1 if the run has no violation.
 */
export const violationEvent = ({ recording: { violation }, times }: Run): number => {
  if (violation === null) return -1
  return violation.event ?? Math.max(0, countUpTo(times, violation.atMs) - 1)
}
