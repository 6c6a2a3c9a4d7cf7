/** Repeats requests beyond the deadline of a client, for work that must outlast an outage. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { propertiesOf } from "../../support/Properties.ts"
import { isTransient } from "../errors/ErrorTable.ts"
import * as Backoff from "../time/Backoff.ts"
import { monotonicMs } from "../time/MonotonicClock.ts"

/**
 * Returns true if a retry may succeed: after a transient error, or after `DiskFull`, because the
 * server frees disk space by itself. A `DiskFull` with `isStoreFull` doesn't count: it reports a
 * limit on the stored data, and not a lack of disk space.
 */
export const isPassing = (error: { readonly _tag: string; readonly isStoreFull?: unknown }): boolean =>
  isTransient(error) || (error._tag === "DiskFull" && error.isStoreFull !== true)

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

export type Warn = (error: { readonly _tag: string; readonly message: string }) => Effect.Effect<void>

const warnEveryMs = 60_000

/** Returns a function that logs why `subject` waits, at once and then at most once a minute. */
export const waitWarning = (subject: string): Warn => {
  let warnedMs = -Infinity
  return ({ _tag, message }) =>
    Effect.clockWith((clock) => {
      const nowMs = monotonicMs(clock)
      // Don't warn about `NotLeader`, which is normal in every election. A client retries that
      // error itself, so it gets here when a request was made directly to a node.
      if (_tag === "NotLeader" || nowMs - warnedMs < warnEveryMs) return Effect.void
      warnedMs = nowMs
      return Effect.logWarning(`${subject} waits until the cluster answers: ${message}`)
    })
}

export const isTagged = (error: unknown): error is Parameters<Warn>[0] => typeof propertiesOf(error)._tag === "string"

/** Like `isPassing`, for any value, because a typed machine's request can fail with anything. */
const passes = (error: unknown): error is Parameters<Warn>[0] => isTagged(error) && isPassing(error)

/** Repeats a request until the cluster has answered it. A write must be safe to apply twice. */
export const untilAnswered = <A, E, R>(request: Effect.Effect<A, E, R>, warn?: Warn): Effect.Effect<A, E, R> =>
  retrying(request, passes, warn && ((error) => passes(error) ? warn(error) : Effect.void))
