/** Decides if a job or step is retried after a failed attempt, and after which pause. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as Backoff from "../../../services/time/Backoff.ts"
import * as TestHooks from "../../../services/time/TestHooks.ts"
import type { JobHeader, StoredOptions } from "../model/Job.ts"
import type { JobOptions } from "../model/JobOptions.ts"
import { attemptsDefault, backoffDefault, declines, stepAttemptsMax, timeMax } from "../model/Limits.ts"
import { detailsOf, errorText } from "./ErrorDetails.ts"
import type { Ending } from "./HeldJobs.ts"
import { Declined, RetryLater, Unrecoverable } from "./JobErrors.ts"
import { problem, toStoredOptions, wholeProblem } from "./OptionChecks.ts"
import type { QueueClient } from "./QueueClient.ts"

/** Returns the pause before the next attempt, after `attempts` have failed. */
export const pauseMs = (growth: Backoff.Growth, attempts: number): number => Backoff.pauseMs(growth, attempts - 1)

/** Returns the pause that a job's own options ask for, if any. */
export const ownPauseMs = ({ attempts, options }: JobHeader): number | undefined =>
  options?.backoff && pauseMs(options.backoff, attempts)

/** Adds a random time to a pause, so that jobs that have failed together don't retry together. */
export const jittered = ({ store }: QueueClient, ms: number, { jitterMs }: StoredOptions = {}): Effect.Effect<number> =>
  typeof jitterMs === "number" && jitterMs > 0
    ? Effect.map(TestHooks.of(store).random, (share) => ms + Math.round(share * jitterMs))
    : Effect.succeed(ms)

export const find = <E extends Error>(cause: Cause.Cause<unknown>, kind: new(...args: never) => E): E | undefined =>
  cause.reasons
    .map((reason) => Cause.isFailReason(reason) ? reason.error : Cause.isDieReason(reason) && reason.defect)
    .find((error): error is E => error instanceof kind)

/**
 * Returns the outcome of an attempt after which the job is delayed by `ms`. If `isCounted` is
 * false, the attempt doesn't count towards the job's limit.
 */
export const delayed = ({ clock }: QueueClient, ms: number, error: string | undefined, isCounted: boolean = true) =>
  Effect.map(clock.after(ms), (dueMs) => {
    const dueAtMs = Math.min(Math.ceil(dueMs), timeMax)
    const delayMs = Math.min(ms, timeMax / 1000)
    return { _tag: "Delayed", dueMs: dueAtMs, delayMs, isCounted, ...(error !== undefined && { error }) } as const
  })

/** Returns the parts of an `Ending` that describe its error. */
export const explain = (cause: Cause.Cause<unknown>, step?: string) => {
  const details = detailsOf(cause, step)
  return { cause, error: errorText(cause, details), details: Buffer.from(JSON.stringify(details)) }
}

export const afterFailure = (
  queue: QueueClient,
  header: JobHeader,
  options: StoredOptions,
  cause: Cause.Cause<unknown>,
  step?: string
): Effect.Effect<Ending> => {
  const when = find(cause, RetryLater)?.when
  if (when !== undefined) {
    return "delayMs" in when
      ? delayed(queue, when.delayMs, undefined, false)
      : Effect.succeed({ _tag: "Delayed", dueMs: when.atMs, isCounted: false })
  }
  const { error, ...explained } = explain(cause, step)
  const count = (options.declines ?? 0) + 1
  if (find(cause, Declined) && count <= declines.max) {
    return Effect.map(
      delayed(queue, pauseMs(declines.pauses, count), error, false),
      (end) => ({ ...end, isDeclined: true, cause })
    )
  }
  return header.attempts >= header.maxAttempts || find(cause, Unrecoverable)
    ? Effect.succeed({ _tag: "Failed", error, ...explained })
    : Effect.map(
      Effect.flatMap(
        jittered(queue, pauseMs(options.backoff ?? backoffDefault, header.attempts), options),
        (ms) => delayed(queue, ms, error)
      ),
      (end) => ({ ...end, ...explained })
    )
}

/**
 * Options that let a step retry by itself, without using attempts of its job. The handler sees only
 * the step's last error. If the handler throws that error, the job fails for good. In a workflow,
 * every step retries, and both options default to those of the job.
 *
 * `Unrecoverable` skips the remaining attempts, and `RetryLater` pauses without using one.
 *
 * @category options
 * @since 0.3.0
 */
export interface StepRetries {
  /** The number of times that the step may fail, from 1 to 1,000. */
  readonly attempts?: number | undefined
  /** The pause before each further attempt, written as for a job. */
  readonly backoff?: JobOptions["backoff"] | undefined
}

export const retryNames: ReadonlyArray<keyof StepRetries> = ["attempts", "backoff"]

export const retriesProblem = ({ attempts, backoff }: StepRetries): string | undefined =>
  (attempts === undefined ? undefined : wholeProblem("attempts", attempts, 1, stepAttemptsMax))
    ?? (backoff === undefined ? undefined : problem({ backoff }))

export const hasRetries = ({ attempts, backoff }: StepRetries): boolean =>
  attempts !== undefined || backoff !== undefined

/** The retries of a step, with their defaults. */
export interface RetryPolicy extends Pick<StoredOptions, "jitterMs"> {
  readonly attempts: number
  readonly backoff: NonNullable<StoredOptions["backoff"]>
}

/**
 * Returns a step's retry policy. `own` has the step's options. Those that it doesn't set come from
 * `around`, the options of the job or of the enclosing step.
 */
export const policyOf = (own: StepRetries, around: StoredOptions = {}): RetryPolicy => {
  const { attempts = attemptsDefault, backoff = backoffDefault } = { ...around, ...toStoredOptions(own as JobOptions) }
  return { attempts: Math.min(attempts, stepAttemptsMax), backoff, jitterMs: around.jitterMs ?? 0 }
}

/** Returns the pause before a step's next attempt after `count` failures, without jitter. */
export const stepPauseMs = ({ backoff }: RetryPolicy, count: number): number => pauseMs(backoff, count)
