/**
 * The messages of job queues, from feature level 3 on. A command's `timeMs` is the sender's
 * estimate of the leader's clock. An *end* is a worker's report of how one attempt has ended.
 */
import type { TypeOf } from "../../../layers/wire/Encoding.ts"
import {
  bytes,
  count,
  decimal,
  flag,
  list,
  literals,
  shortList,
  struct,
  text,
  union
} from "../../../layers/wire/Encoding.ts"
import { firstLevel } from "../../../support/Features.ts"
import { commandBytes, jobsMax, shortTextMax } from "./Limits.ts"

/**
 * Estimates the servers' work for one job, where a plain job costs 1. A long key costs more. So
 * does a long header, because it has options to parse, such as a group.
 */
export const weightOf = (key: string, header?: Uint8Array): number =>
  1 + (key.length >> 8) + Number(header !== undefined && header.length > 40)

/** Splits a list into parts that each fit into one command. */
export const toCommands = <A>(
  all: ReadonlyArray<A>,
  bytesOf: (one: A) => number,
  jobsOf: (one: A) => number
): Array<Array<A>> => {
  const parts: Array<Array<A>> = []
  let part: Array<A> = []
  let bytes: number = Infinity
  let jobs: number = 0
  for (const one of all) {
    bytes += bytesOf(one)
    jobs += jobsOf(one)
    if (bytes > commandBytes || jobs > jobsMax) {
      parts.push(part = [])
      bytes = bytesOf(one)
      jobs = jobsOf(one)
    }
    part.push(one)
  }
  return parts
}

/** `element` is the payload, and `ticket` the header. Users see these names in `titan inspect`. */
const newJob = struct(
  { id: text, element: bytes, ticket: bytes },
  {
    dueMs: count,
    /**
     * If true, a completed or failed job with the same id is deleted, so that this one can be
     * added.
     */
    replaces: flag
  }
)
export type NewJob = TypeOf<typeof newJob>

const outcome = union({
  /** The job has succeeded. Without `result`, a kept record only keeps the id from being reused. */
  Completed: struct({}, { result: bytes }),
  Failed: struct({ error: text }),
  /**
   * Delays the job until `dueMs`. If the leader's clock is set back, the servers restart the delay
   * from `delayMs`. Without `delayMs`, they leave `dueMs` as it is.
   */
  Delayed: struct({ dueMs: count, isCounted: flag }, { delayMs: decimal, error: text, isDeclined: flag }),
  /**
   * The job waits for a worker again. It goes behind the jobs that were waiting when its attempt
   * began, so that it can't block them. `isCounted` says whether the attempt counts.
   */
  Released: struct({ isCounted: flag }),
  /** The worker gives back a job that it has not begun. The job is the next to run again. */
  Returned: struct({}),
  /**
   * Stores an attempt's `JobError`. A worker lists it just before the attempt's real outcome. It
   * needs feature level 4.
   */
  Explained: struct({ details: bytes }),
  /**
   * The job waits until `dueMs`, a message, or the end of children. `isForChildren` means that only
   * the retry or removal of a failed child can end the wait. It needs feature level 4.
   */
  Suspended: struct({ dueMs: count, isForChildren: flag }),
  /** The handler's calls differ from the job's history. It needs feature level 6. */
  Stuck: struct({ expected: text, actual: text })
})
export type Outcome = Exclude<TypeOf<typeof outcome>, { readonly _tag: "Explained" }>

/** The end of the attempt that began at `revision`. */
const end = struct({ id: text, revision: count, outcome })
export type AttemptEnd = TypeOf<typeof end>

const work = struct({
  worker: text,
  ends: shortList(() => end),
  /** The number of jobs that the worker can hold after these ends. */
  capacity: count,
  /** The number of jobs to prefetch beyond `capacity`, if this is the queue's only worker. */
  ahead: count,
  /** The most attempts for jobs that don't have the option `attempts`. */
  attempts: count,
  /**
   * True if the worker's subscription is connected to the leader. Only then may the worker get jobs
   * without asking, because the leader would notice if that connection ended.
   */
  canReceive: flag
})
export type Work = TypeOf<typeof work>

const ref = { queue: text, id: text }
export type JobRef = Readonly<Record<keyof typeof ref, string>>

const flowJob = struct(
  { ...ref, element: bytes, ticket: bytes },
  { dueMs: count, parent: struct({ ...ref, index: count }), isBrief: flag }
)
export type FlowJob = TypeOf<typeof flowJob>

/**
 * Adds some jobs to the flow whose root has this `id`. All parts of one `add` call have the same
 * `token`, so that two programs that add a flow with this id can't mix their parts.
 */
const flowPart = struct({ id: text, token: text, jobs: shortList(() => flowJob), isLast: flag })
export type FlowPart = TypeOf<typeof flowPart>

/**
 * A job whose change, such as its completion or removal, must be applied to the records of its
 * flow. `place` is the key that holds the job's state, if the leader has found one.
 */
const followed = struct(ref, { place: text })
export type Followed = TypeOf<typeof followed>

/** A range of indexes in the list of a job's children. */
const range = struct({ from: count, count })
export type Range = TypeOf<typeof range>

const flowStep = union({
  Part: flowPart,
  /** Removes a flow whose last part has not been added. */
  Abort: struct({ id: text, token: text }),
  Follow: struct({ jobs: shortList(() => followed) }),
  /**
   * Adds the children of one step to a job, if the worker still holds the job from the attempt that
   * began at `revision`.
   */
  Children: struct({ id: text, worker: text, revision: count, range, jobs: shortList(() => flowJob) })
})
export type FlowStep = TypeOf<typeof flowStep>

/** The states that a `Bulk` command can work on, named like their prefixes in `QueueKeys`. */
export const bulkStates = ["blocked", "waitingInGroups", "waiting", "delayed", "failed", "ended"] as const

/**
 * Removes the next batch of jobs in `state`, starting after the key `after`. With `isRetry`, it
 * retries failed jobs instead. It skips jobs that were added after the revision `addedUpTo`, or
 * reached their state after `placedUpTo`.
 */
const bulk = struct(
  { state: literals(...bulkStates), isRetry: flag, addedUpTo: count, placedUpTo: count },
  { after: text }
)
export type Bulk = TypeOf<typeof bulk>

/** Identifies a job by `place`, the key that holds its state, and the revision that created it. */
const jobPlace = struct({ place: text, revision: count })
export type JobPlace = TypeOf<typeof jobPlace>

/** The number of changed jobs, and the key after which to continue, if any jobs are left. */
export interface BulkResult {
  readonly count: number
  readonly last?: string
}

/**
 * Advances a schedule to its next time, `nextMs`. `key` is the schedule's key below `due`. The
 * leader computes `nextMs`, because servers may differ in their time zone rules. `nextMs` is absent
 * if the schedule is gone or damaged. `isEarly` means that the schedule is not due yet and is only
 * being corrected, so no job is added.
 */
const firing = struct({ key: text, revision: count, isEarly: flag }, { nextMs: count })
export type Firing = TypeOf<typeof firing>

/**
 * A record to store for the job's attempt that began at `revision`. `name` is its path below
 * `steps/ID/`.
 */
const step = struct({ worker: text, id: text, revision: count, name: text, value: bytes })
export type NewStep = TypeOf<typeof step>

const action = union({
  Add: struct({ jobs: shortList(() => newJob) }),
  /** Ends attempts, and dispatches the next jobs to the worker. */
  Work: work,
  /**
   * Maintains the queue: moves the jobs that are due, and repairs each of `keys` if needed, such as
   * the key of a job whose worker has died.
   */
  Keep: struct(
    { keys: shortList(() => text) },
    {
      /**
       * The store's revision just before the sender read its clock for `timeMs`. Rate limits record
       * `timeMs` as the start time of jobs that began up to this revision. Later jobs may have
       * begun after `timeMs`, so they get their time from a later command.
       */
      seen: count
    }
  ),
  /**
   * Adds lines to the log of a job, if the worker still holds the job from the attempt that began
   * at `revision`.
   */
  Log: struct({ worker: text, id: text, revision: count, lines: bytes }),
  Flow: struct({ step: flowStep }),
  Bulk: bulk,
  /** Stores a message for the `waitFor` of a job. `message` is JSON. */
  Send: struct({ id: text, name: text, message: bytes }),
  /**
   * Adds a debounced job, or replaces the latest one with its key. `job.id` is the debounce key.
   */
  Debounce: struct({ job: newJob }),
  /** Adds the next job of each schedule. */
  Fire: struct({ schedules: shortList(() => firing) }),
  /**
   * Stores each step that is new, if the worker still holds its job. A full store keeps some room
   * in reserve, and `isShortOfRoom` lets the steps use a larger part of it (`QueueGrowth.ts`).
   */
  Steps: struct({ steps: shortList(() => step), isShortOfRoom: flag }),
  /** Removes a job that has not ended, and lets the leader remove all its descendants. */
  Cancel: jobPlace,
  /**
   * Like `Send`, but several messages with one name queue up. A message is dropped if the job
   * already has one with the same name and `key`.
   */
  SendWithKey: struct({ id: text, name: text, message: bytes, key: text }),
  /** Starts a job anew, without its history. The job must not be running or completed. */
  Restart: jobPlace
})
export type Action = TypeOf<typeof action>

export type Message = Omit<Extract<Action, { readonly _tag: "Send" }>, "_tag"> & { readonly key?: string }

export const isExplanation = ({ outcome }: AttemptEnd): boolean => outcome._tag === "Explained"

export const isStuck = ({ outcome }: AttemptEnd): boolean => outcome._tag === "Stuck"

/** Returns the feature level from which servers know an action. */
export const levelOf = (action: Action): number => {
  switch (action._tag) {
    case "Add":
    case "Keep":
    case "Log":
      return firstLevel.queueCommands
    case "Work":
      if (action.ends.some(isStuck)) return firstLevel.stuckJobs
      // The details of errors came with the same feature level as steps.
      return action.ends.some((end) => isExplanation(end) || end.outcome._tag === "Suspended")
        ? firstLevel.steps
        : firstLevel.queueCommands
    case "Flow":
      return action.step._tag === "Children" ? firstLevel.steps : firstLevel.flows
    case "Bulk":
      return firstLevel.bulkChanges
    case "Send":
      return firstLevel.messages
    case "Debounce":
      return firstLevel.debouncedJobs
    case "Fire":
      return firstLevel.schedules
    case "Steps":
      return firstLevel.steps
    case "Cancel":
      return firstLevel.cancellation
    case "Restart":
      return firstLevel.restarts
    case "SendWithKey":
      return firstLevel.messageQueues
  }
}

/** Returns the jobs that a flow command adds. */
export const addedBy = (step: FlowStep): ReadonlyArray<FlowJob> =>
  step._tag === "Part" || step._tag === "Children" ? step.jobs : []

export const jobCommand = struct({ queue: text, timeMs: count, action })
export type JobCommand = TypeOf<typeof jobCommand>

export const jobSubscription = struct({ queue: text, worker: text })

/** A job that a worker has got. `header` is the value of its running key. */
const given = struct({ id: text, revision: count, header: bytes, payload: bytes })
export type DispatchedJob = TypeOf<typeof given>

/**
 * A message from the servers to a worker. The first one of a subscription has no jobs. `isWoken`
 * tells the worker to ask for jobs, and `isLeading` says whether the sender is the leader.
 */
export const delivery = struct({ jobs: list(given), isWoken: flag, isLeading: flag })
export type Delivery = TypeOf<typeof delivery>

/** Returns true if a command needs room in the store. */
export const grows = ({ action }: JobCommand): boolean => {
  if (action._tag === "Cancel" || action._tag === "Restart") return false
  if (action._tag === "Work") {
    return action.ends.some((one) => isExplanation(one) || textSize(one.outcome) > shortTextMax)
  }
  return action._tag === "Flow" ? addedBy(action.step).length > 0 : action._tag !== "Keep" && action._tag !== "Bulk"
}

export const textSize = (ended: AttemptEnd["outcome"]): number =>
  ("error" in ended ? ended.error : "result" in ended ? ended.result : undefined)?.length ?? 0
