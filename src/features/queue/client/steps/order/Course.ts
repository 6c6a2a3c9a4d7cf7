/**
 * A *course* decides what a run does when its calls differ from its history. This file has the
 * interface, and the strict course of workflows.
 */
import * as Effect from "effect/Effect"
import { missingCallMs } from "../../../model/Limits.ts"
import { parsePath } from "../../../model/StepRecords.ts"
import type { Entry } from "../records/History.ts"
import type { StepError } from "../records/StepJournal.ts"
import type { Blocked, Next, Replay } from "./Replay.ts"

export interface Course {
  /** True if steps store their beginning, and all calls their end, even when they run alone. */
  readonly recordsAll: boolean
  /** Returns `Entry` for a stored outcome, and `Live` if calls may start and get new ones. */
  next(replay: Replay): Next
  /** Returns the time for which a run waits for a missing call, from `sinceMs` on. */
  patienceMs(replay: Replay, blocked: Blocked, sinceMs: number): number
  /** Runs after that time. Stops the run, or lets it go on, if need be with a stored outcome. */
  giveUp(replay: Replay, blocked: Blocked): Effect.Effect<Entry | undefined, StepError>
}

/** Hands the job back, because its history has the call `expected`. */
export type Stop = (expected: string, actual: string | undefined) => Effect.Effect<never>

const isStep = (call: string): boolean => ["step", "transaction"].includes(parsePath(call).kind)

/** Delays new calls until the handler has made every recorded call. */
export const strictCourse = (stop: Stop): Course => ({
  recordsAll: true,
  next: (replay) => {
    const next = replay.next()
    const isBehind = replay.missing !== undefined
    if (next._tag === "Live" && (isBehind || replay.skipped !== undefined)) return replay.blockedAt(undefined)
    if (next._tag !== "Entry" || replay.firstNew === undefined) return next
    // A new call is held back, which holds up its branch of the handler. So this outcome could now
    // win a race that it had lost. Only the results of steps on which no recorded call depends may
    // pass, because a limiter can make such steps overlap differently in each run.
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
