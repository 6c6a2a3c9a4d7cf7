/** Finds a start time at which a scheduled job of a service meets the faults of a run. */
import type { Timetable } from "../../services/time/TestHooks.ts"
import type { Plan } from "./plan.ts"

/** The part of the time for faults after which the job is due. All aimed faults wait by then. */
const dueRatio = 0.7

/** Returns a start shortly before a rare job is due, if any. Seeds take the jobs in turn. */
export const startBeforeJob = (
  schedules: ReadonlyMap<string, Timetable>,
  { epochMs, faultyMs, seed }: Plan
): number | undefined => {
  const leadMs = Math.ceil(dueRatio * faultyMs)
  const startsMs = [...schedules].toSorted(([a], [b]) => a < b ? -1 : 1).flatMap(([, occurrences]) => {
    const dueMs = occurrences.after(epochMs)
    return dueMs < Infinity && occurrences.after(dueMs) - dueMs > leadMs ? [dueMs - leadMs] : []
  })
  return startsMs[seed % startsMs.length]
}
