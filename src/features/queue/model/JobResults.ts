/** The results of the commands of queues. A reply carries them as a list of flags. */
import { type Action, addedBy, type FlowJob } from "./JobCommands.ts"

type AddResult = { readonly _tag: "JobsAdded"; readonly areNew: ReadonlyArray<boolean> }

/** `isRegistered` is false if the worker's lease has ended. */
type WorkResult = { readonly _tag: "Worked"; readonly isRegistered: boolean }

export type PartResult =
  /** `FlowGone`: the earlier parts of the flow were removed. */
  | { readonly _tag: "PartAdded" | "FlowGone" }
  /**
   * `Busy`: an earlier flow still holds one of the ids, but only for a moment. `IdsTaken`: a job
   * with one of the ids exists. `taken` lists the new jobs whose ids exist already.
   */
  | { readonly _tag: "Busy" | "IdsTaken"; readonly taken: ReadonlyArray<FlowJob> }

/** The result of an action that has nothing to report. */
export const noResult = { _tag: "None" } as const

export type JobResult = AddResult | WorkResult | PartResult | typeof noResult

export type ResultOf<A extends Action> = A["_tag"] extends "Add" | "Steps" ? AddResult
  : A["_tag"] extends "Work" ? WorkResult
  : A["_tag"] extends "Flow" ? PartResult
  : typeof noResult

const jobsOfPart = (action: Action): ReadonlyArray<FlowJob> => action._tag === "Flow" ? addedBy(action.step) : []

export const encodeResult = (action: Action, result: JobResult): ReadonlyArray<boolean> => {
  if (result._tag === "JobsAdded") return result.areNew
  if (result._tag === "Worked") return [result.isRegistered]
  if (result._tag === "None") return []
  if (!("taken" in result)) return result._tag === "PartAdded" ? [true] : [false, false]
  return [false, result._tag === "Busy", ...jobsOfPart(action).map((job) => result.taken.includes(job))]
}

/** Decodes the flags of a reply. */
export const decodeResult = (action: Action, flags: ReadonlyArray<boolean>): JobResult => {
  if (action._tag === "Add" || action._tag === "Steps") return { _tag: "JobsAdded", areNew: flags }
  if (action._tag === "Work") return { _tag: "Worked", isRegistered: flags[0] === true }
  const [isAdded, isBusy, ...areTaken] = flags
  if (isAdded === undefined) return noResult
  if (areTaken.length === 0) return { _tag: isAdded ? "PartAdded" : "FlowGone" }
  return { _tag: isBusy ? "Busy" : "IdsTaken", taken: jobsOfPart(action).filter((_, i) => areTaken[i]) }
}
