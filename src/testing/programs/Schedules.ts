/**
 * Chooses the wall-clock time at which a run starts, so that a scheduled job of the service becomes
 * due while faults are injected.
 */
import type { Timetable } from "../../services/time/TestHooks.ts"
import type { Plan } from "./plan.ts"

/**
 * The job becomes due after this fraction of `faultyMs`, the time in which faults are injected. By
 * then, every fault that waits for a program to read or write (`Aim.ts`) has begun to wait.
 */
const dueRatio = 0.7

/**
 * Returns a start time that lies `dueRatio * faultyMs` before a scheduled job is due. Jobs with a
 * shorter interval are ignored, because they become due anyway. The seed chooses among the other
 * jobs. Returns `undefined` if there are none.
 */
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
