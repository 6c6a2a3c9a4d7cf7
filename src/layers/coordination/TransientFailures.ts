/**
 * Failures of requests that pass by themselves, because the cluster elects a leader or restarts.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Backoff from "../../services/Backoff.ts"
import { untilLevelPart } from "../../services/Refusal.ts"
import { passing } from "../kv/client/TransientErrors.ts"
import type { RangeError, WriteError } from "../kv/KeyValueClient.ts"

export type RequestError = RangeError | WriteError

/** Returns whether the same request can succeed later, although nothing else changes. */
export const isPassing = (error: { readonly _tag: string; readonly isStoreFull?: unknown }): boolean =>
  passing.has(error._tag) || (error._tag === "DiskFull" && error.isStoreFull !== true)

/**
 * Returns whether the servers have not agreed on the feature level that the request needs. In a new
 * cluster, that takes until its last server has started.
 */
export const isNotReady = (
  error: { readonly _tag: string; readonly reason?: unknown; readonly part?: unknown }
): boolean =>
  (error._tag === "Malformed" && error.reason === "TooNew") ||
  (error._tag === "Unauthorized" && String(error.part).startsWith(untilLevelPart))

/** The pause before a request is sent again grows from 100 ms to 2 s. */
export const pauses = Schedule.jittered(Backoff.growing({ firstMs: 100, longestMs: 2000 }))

/**
 * Repeats `attempt` after pauses while `canRetry` allows it. `onError` sees each failure first.
 * Most attempts succeed at once, so the schedule begins only after a failure.
 */
export const retrying = <A, E, R>(
  attempt: Effect.Effect<A, E, R>,
  canRetry: (error: E) => boolean | Effect.Effect<boolean>,
  onError: (error: E) => Effect.Effect<void> = () => Effect.void
): Effect.Effect<A, E, R> =>
  Effect.catchCause(attempt, (cause) => {
    let attempts = 0
    const next = Effect.suspend((): Effect.Effect<A, E, R> => attempts++ === 0 ? Effect.failCause(cause) : attempt)
    return Effect.retry(Effect.tapError(next, onError), { while: canRetry, schedule: pauses })
  })

/** Repeats a request until the cluster has answered it. */
export const untilAnswered = <A, E extends RequestError, R>(request: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  retrying(request, isPassing)
