/**
 * Builds and describes the outcome `Stuck`, for a handler whose calls differ from the job's
 * history. `StuckRules.ts` applies it.
 */
import type { Mismatch } from "./Job.ts"
import type { AttemptEnd, Outcome } from "./JobCommands.ts"
import { shortTextMax, unmarkedStuckMs } from "./Limits.ts"
import { parsePath } from "./StepRecords.ts"

const methods: Readonly<Record<string, string>> = { patch: "patched", wait: "waitFor", children: "waitForChildren" }

const callInWords = (call: string): string => {
  const { kind, name, occurrence } = parsePath(call)
  return `${methods[kind] ?? kind} ${JSON.stringify(name)}${occurrence > 1 ? ` (call ${occurrence})` : ""}`
}

/**
 * Builds the outcome from the paths of the recorded call and of the call that the handler made
 * instead. `actual` is `undefined` if the handler has made no further call.
 */
export const stuck = (expected: string, actual: string | undefined): Extract<Outcome, { readonly _tag: "Stuck" }> => ({
  _tag: "Stuck",
  expected: callInWords(expected),
  actual: actual === undefined ? "the end of the handler" : callInWords(actual)
})

export const stuckInWords = ({ actual, expected }: Mismatch): string =>
  `stuck: expected ${expected}, but got ${actual}; roll the code back, or put the change behind job.patched. `
  + "If the code is unchanged, move its limiters and timers into steps"

/**
 * Converts a `Stuck` outcome to `Delayed`, with an error so short that even a full store accepts
 * it.
 */
export const withoutStuck = (end: AttemptEnd, nowMs: number): AttemptEnd => {
  if (end.outcome._tag !== "Stuck") return end
  const error = stuckInWords(end.outcome).slice(0, shortTextMax).toWellFormed()
  const dueMs = Math.ceil(nowMs) + unmarkedStuckMs
  return { ...end, outcome: { _tag: "Delayed", dueMs, delayMs: unmarkedStuckMs, isCounted: false, error } }
}
