/**
 * Delays *stuck* jobs, whose handler makes other calls than their history has recorded. This
 * applies from feature level 6 on. Only a run can tell whether a worker's code matches, so such a
 * job is offered again after growing pauses. The job's header records the mismatch. Between its
 * runs, the job has a key below `stuck`, so that stuck jobs can be counted without reading them.
 */
import { hasFeature } from "../../../../support/Features.ts"
import { isAmount, type JobHeader, type Mismatch } from "../Job.ts"
import { priorityMax, shortTextMax, stuckPauses } from "../Limits.ts"
import { placeAfter } from "../QueueKeys.ts"
import * as Logs from "./LogRules.ts"
import type { RuleContext } from "./RuleContext.ts"

/** Returns the number of runs in a row that did not match the history. */
const runsOf = ({ store }: RuleContext, { options }: JobHeader): number => {
  const runs = options?.stuck?.runs
  return isAmount(runs) && hasFeature(store, "stuckJobs") ? Math.floor(runs) : 0
}

const pauseMs = (runs: number): number => stuckPauses.firstMs[runs - 1] ?? stuckPauses.laterMs

export const mark = (context: RuleContext, id: string, header: JobHeader): void => {
  if (runsOf(context, header) === 0) return
  // Give the job a log, because a removed job's key below `stuck` is deleted only with its log.
  Logs.begin(context.store, context.keys, id)
  context.store.put(context.keys.stuck + id, "")
}

export const unmark = (context: RuleContext, id: string, header: JobHeader): void => {
  if (runsOf(context, header) > 0) context.store.delete(context.keys.stuck + id)
}

/** Returns the header without `stuck`, for a job whose latest run did not get stuck. */
export const cleared = (context: RuleContext, header: JobHeader): JobHeader =>
  runsOf(context, header) === 0 ? header : { ...header, options: { ...header.options, stuck: undefined } }

export const delay = (context: RuleContext, id: string, header: JobHeader, { actual, expected }: Mismatch): void => {
  const runs = runsOf(context, header) + 1
  const stuck = { expected: expected.slice(0, shortTextMax), actual: actual.slice(0, shortTextMax), runs }
  // Set `hasWaited`, so that the next runs skip the log lines that this run has already written.
  const next: JobHeader = { ...header, options: { ...header.options, stuck, hasWaited: true } }
  context.moves.delay(id, next, context.timeMs + pauseMs(runs), pauseMs(runs))
  mark(context, id, next)
}

/**
 * Returns a place at the very end of the queue for a job that is still stuck after its first
 * pauses, so that it blocks no others. Returns `undefined` for any other job.
 */
export const lastPlace = (context: RuleContext, header: JobHeader): string | undefined =>
  runsOf(context, header) > stuckPauses.firstMs.length ? placeAfter(context.store.revision, 0, -priorityMax) : undefined
