/**
 * A job consists of a payload, which never changes, and a header. The key that holds the header
 * says in which state the job is (`QueueKeys.ts`). `JobMoves.ts` writes these transitions:
 *
 * | from | to | when |
 * | --- | --- | --- |
 * | | waiting, delayed | a program adds the job, without or with a delay |
 * | delayed | waiting | its time or what it waits for has come, or an operator retries it |
 * | waiting | running | it is dispatched to a worker, once its children and its group allow it |
 * | running | completed | the attempt succeeds; without `keep`, the job is gone then |
 * | running | delayed | the attempt fails and others are left, or it asks to run later, sleeps or waits |
 * | running | waiting | the worker stops, dies, or returns a job that it has prefetched |
 * | running | failed | the last attempt fails or loses its worker, or the error is unrecoverable |
 * | waiting | failed | it has had all attempts that its next worker allows |
 * | waiting, delayed | failed | it was added with a child that has failed, and has `onChildFailure: "fail"` |
 * | waiting, delayed | completed, failed | a newer job with its debounce key has replaced it, and ends so |
 * | completed, failed | waiting | an operator retries it |
 */
import type { AttemptError } from "./AttemptErrors.ts"
import type { JobWorker } from "./WorkerName.ts"

/**
 * The states of a job. A delayed job waits for its time, for its next attempt, or in a step.
 *
 * @category models
 * @since 0.2.0
 */
export type JobState = "waiting" | "delayed" | "running" | "completed" | "failed"

export const states: ReadonlyArray<JobState> = ["waiting", "delayed", "running", "completed", "failed"]

/**
 * The other jobs of a job's flow.
 *
 * @category models
 * @since 0.2.0
 */
export interface Relatives {
  readonly parent?: { readonly queue: string; readonly id: string }
  /** The children in their order. */
  readonly children?: ReadonlyArray<
    { readonly queue: string; readonly id: string; readonly state: JobState | "removed" }
  >
}

/**
 * A step of a job. A message is `unread` until a `waitFor` has returned it.
 *
 * @category models
 * @since 0.2.0
 */
export interface JobStep {
  readonly name: string
  readonly kind: "step" | "transaction" | "sleep" | "message" | "children"
  readonly state: "finished" | "waiting" | "unread" | "timed-out" | "failed"
  /**
   * The time at which the step finished or failed, or the message arrived. For an open wait, the
   * time at which it ends.
   */
  readonly at: Date | undefined
  /** The step's result, or the message, as plain JSON. */
  readonly result: unknown
  /** The error of a step that has failed. */
  readonly error?: { readonly name: string; readonly message: string }
  /** True for a failure after which the step runs again. */
  readonly isRetried?: boolean
}

/**
 * The point at which a handler's calls differ from the recorded history of its job.
 *
 * @category models
 * @since 0.4.0
 */
export interface Mismatch {
  /** The call that the history has, such as `step "ship"`. */
  readonly expected: string
  /** The call that the handler has made instead, or "the end of the handler". */
  readonly actual: string
}

/**
 * The reaction of a job to a child that fails for good.
 *
 * @category options
 * @since 0.2.0
 */
export type OnChildFailure = "wait" | "fail" | "continue"

/**
 * A job of a queue.
 *
 * @category models
 * @since 0.2.0
 */
export interface Job<A, B> extends Relatives {
  readonly id: string
  readonly state: JobState
  /** The payload, or `undefined` if the queue's schema refuses it. */
  readonly payload: A | undefined
  /** The number of attempts that have begun. */
  readonly attempts: number
  readonly priority: number
  readonly group: string | undefined
  /** The time at which a delayed job is due, a running job began, or a finished job ended. */
  readonly at: Date | undefined
  /** The program that runs the job, or `undefined` if the job does not run. */
  readonly worker: JobWorker | undefined
  /** The latest progress of the running attempt. */
  readonly progress: unknown
  /**
   * The error of the last attempt, with its stack. It is set if the job has failed, or waits for
   * its next attempt. If a failed job below a parent blocks that parent, `get` names the failed job
   * here.
   */
  readonly error: string | undefined
  /**
   * Present while the job is stuck: its handler makes other calls than its history has recorded, so
   * it waits for a worker with matching code.
   *
   * Its state is `delayed`, and workers get it again at intervals. After the first minute, it has
   * the lowest priority.
   */
  readonly stuck?: Mismatch
  /**
   * The errors of the job's attempts, the oldest first. Only `get` sets it, and only if there are
   * any.
   */
  readonly errors?: ReadonlyArray<AttemptError>
  /** The job's steps, the oldest first. Only `get` sets it, and only if there are any. */
  readonly steps?: ReadonlyArray<JobStep>
  /** The result of a completed job. */
  readonly result: B | undefined
}

/** The pauses before further attempts: the first one, and then each `factor` times as long. */
export interface Backoff {
  readonly firstMs: number
  readonly factor: number
  readonly longestMs: number
}

/** A group of jobs, and the number of them that can run at the same time. */
export interface Group {
  readonly name: string
  readonly limit: number
}

/**
 * The options and counters that are stored with a job. Its options override the defaults of its
 * workers. Workers of earlier versions ignore these fields, and drop them when they claim the job.
 * The field names are part of the stored format.
 */
export interface StoredOptions {
  /** Jobs with a higher priority run first. Without one, it is 0. */
  readonly priority?: number | undefined
  readonly group?: Group | undefined
  readonly attempts?: number | undefined
  readonly backoff?: Backoff | undefined
  readonly jitterMs?: number | undefined
  readonly maxDelayMs?: number | undefined
  /** For a debounced job that has not begun: the time beyond which new calls can't postpone it. */
  readonly latestMs?: number | undefined
  readonly timeLimitMs?: number | undefined
  readonly onChildFailure?: OnChildFailure | undefined
  /** Set from the moment at which the job leaves its worker to wait, until it runs again. */
  readonly suspended?: "for children" | "in a step" | undefined
  /**
   * True once the job has run again after leaving its worker to wait. It is stored from feature
   * level 5 on.
   */
  readonly hasWaited?: boolean | undefined
  /** The time for which the record of the completed job is kept. */
  readonly keepMs?: number | undefined
  /**
   * The number of times that a worker has left the job to other workers, because that worker's
   * schema refused the job.
   */
  readonly declines?: number | undefined
  /**
   * Set if the job's latest runs did not match its history. `runs` counts them. It is stored from
   * feature level 6 on.
   */
  readonly stuck?: Mismatch & { readonly runs: number } | undefined
  /** The number of children. Only the jobs of flows have it. */
  readonly children?: number | undefined
  /**
   * A child job's own `keep`, if it is shorter than `childKeepMs` (`Limits.ts`). `keepMs` is then
   * raised to `childKeepMs`, because at earlier feature levels the record must last until the
   * leader has copied the result to the parent.
   */
  readonly shortKeepMs?: number | undefined
  /** The number of attempts in a row during which its worker has died. */
  readonly crashes?: number | undefined
  /** The W3C `traceparent` of the span that has added the job. The servers only pass it on. */
  readonly trace?: string | undefined
}

/** The job's counters and options. The header moves to another key whenever the state changes. */
export interface JobHeader {
  /** The number of attempts that have begun. */
  readonly attempts: number
  /** The length of the payload, so that a reader can skip a long one. */
  readonly payloadBytes: number
  /** True if the caller chose the id, which then stays reserved after the job is completed. */
  readonly isCustomId: boolean
  /**
   * The limit on attempts that applied when a worker last got the job: the job's own `attempts`, or
   * else the worker's. It is 0 before the first attempt.
   */
  readonly maxAttempts: number
  readonly options?: StoredOptions | undefined
}

/** Returns the header with which a job waits after an operator has retried it. */
export const forRetry = ({ attempts, isCustomId, maxAttempts, options, payloadBytes }: JobHeader): JobHeader => {
  const cleared = options && { ...options, declines: undefined, crashes: undefined }
  return { attempts, payloadBytes, isCustomId, maxAttempts, options: cleared }
}

/** Returns how long the record of a completed job is kept. */
export const keepMsOf = ({ isCustomId, options }: JobHeader): number => options?.keepMs ?? (isCustomId ? Infinity : 0)

export const priorityOf = ({ options }: JobHeader): number => options?.priority ?? 0

export const isAmount = (value: unknown): value is number => typeof value === "number" && value >= 0 && value < Infinity

/**
 * Returns false for options that Titan's clients never write. Such options could block a group, or
 * stop a worker.
 */
export const areValid = (options: StoredOptions): boolean => {
  const { attempts = 0, backoff, declines = 0, group, keepMs = 0, priority = 0, timeLimitMs = 0 } = options
  return [attempts, declines, keepMs, timeLimitMs].every(isAmount) && Number.isInteger(priority)
    && (backoff === undefined || [backoff.firstMs, backoff.factor, backoff.longestMs].every(isAmount))
    && (group === undefined || (group.name.isWellFormed() && isAmount(group.limit) && group.limit >= 1))
}
