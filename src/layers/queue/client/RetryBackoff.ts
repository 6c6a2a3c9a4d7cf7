/** Decides if a job is retried after a failed attempt, and after which pause. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as TestHooks from "../../../services/TestHooks.ts"
import type { Backoff, JobHeader, StoredOptions } from "../model/Job.ts"
import { backoffDefault, declines, timeMax } from "../model/Limits.ts"
import { detailsOf, errorText } from "./ErrorDetails.ts"
import type { Ending } from "./HeldJobs.ts"
import { Declined, RetryLater, Unrecoverable } from "./JobErrors.ts"
import type { QueueClient } from "./QueueClient.ts"

/** Returns the pause after so many attempts. */
export const pauseMs = ({ factor, firstMs, longestMs }: Backoff, attempts: number): number =>
  firstMs === 0 ? 0 : Math.min(longestMs, firstMs * factor ** (attempts - 1))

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

/** Returns the end of an attempt after which the job waits for some time. */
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
