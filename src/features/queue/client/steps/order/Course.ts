/**
 * A *course* decides what happens when a job's handler runs again, and its calls (steps, sleeps and
 * waits) differ from those in the job's history. This file has the interface, and the strict course
 * of workflows.
 */
import * as Effect from "effect/Effect"
import { missingCallMs } from "../../../model/Limits.ts"
import { parsePath } from "../../../model/StepRecords.ts"
import type { Entry } from "../records/History.ts"
import type { StepError } from "../records/StepJournal.ts"
import type { Blocked, Next, Replay } from "./Replay.ts"

export interface Course {
  /**
   * True if the history records the start of every step and the end of every call, even when no
   * other call is open at the time.
   */
  readonly recordsAll: boolean
  /**
   * Decides what comes next: `Entry` hands over a stored outcome, `Live` lets new calls start, and
   * `Blocked` waits for the handler to make a call that the history has.
   */
  next(replay: Replay): Next
  /** Returns the time for which a run waits for a missing call, from `sinceMs` on. */
  patienceMs(replay: Replay, blocked: Blocked, sinceMs: number): number
  /**
   * Runs if the call is still missing after `patienceMs`. Either stops the run, or lets it go on.
   * If it returns an entry, the handler gets that outcome next.
   */
  giveUp(replay: Replay, blocked: Blocked): Effect.Effect<Entry | undefined, StepError>
}

/**
 * Stops the run and leaves the job to other workers, because the history has the call `expected`,
 * but the handler has made the call `actual`, or none.
 */
export type Stop = (expected: string, actual: string | undefined) => Effect.Effect<never>

const isStep = (call: string): boolean => ["step", "transaction"].includes(parsePath(call).kind)

/**
 * The course of workflows. It holds new calls back until the handler has made every recorded call,
 * and calls `stop` if one of those stays missing.
 */
export const strictCourse = (stop: Stop): Course => ({
  recordsAll: true,
  next: (replay) => {
    const next = replay.next()
    const isBehind = replay.missing !== undefined
    if (next._tag === "Live" && (isBehind || replay.skipped !== undefined)) return replay.blockedAt(undefined)
    if (next._tag !== "Entry" || replay.firstNew === undefined) return next
    // The handler has made a call that the history lacks. That call is held back, and so is its
    // branch of the handler. Handing over the next stored outcome could then let another branch win
    // a race that it had lost, so the replay blocks. There is one exception: once the handler has
    // made all recorded calls, the outcome of a step is handed over anyway, because a concurrency
    // limiter can make steps overlap differently in each run.
    return isBehind || !isStep(next.entry.call) ? replay.blockedAt(next.entry) : next
  },
  patienceMs: (replay, { gate }) => missingCallMs + (replay.firstNew === undefined ? 2 * gate.slowMs : 0),
  giveUp: (replay, { gate, position }) =>
    Effect.suspend(() => {
      const expected = replay.passedOver ?? replay.missingAt(gate) ?? replay.missing ??
        replay.timeline.entries[position]?.call ?? replay.skipped
      return stop(expected ?? "", replay.firstNew ?? replay.asking.at(-1)?.id)
    })
})
