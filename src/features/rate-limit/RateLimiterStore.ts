/** Rate limits under a prefix of the key-value store. */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as RateLimiter from "effect/persistence/RateLimiter"
import type { Service } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import { describe } from "../expiring-state/ErrorMessages.ts"
import { TimedStates } from "../expiring-state/TimedStates.ts"
import { consume, type Phase, reject } from "./AdaptiveLimit.ts"
import { refillMsMax } from "./Limits.ts"
import { type Bucket, takeFromBucket, takeFromWindow, type Window } from "./RateLimitCounts.ts"

const millis = (duration: Duration.Duration): number => Math.min(refillMsMax, Duration.toMillis(duration))

/**
 * Returns a function that makes a `RateLimiterStore` for a key prefix. All stores that it makes
 * share the leases that delete expired states.
 */
export const on = (store: Service, clock: Clock.Clock) => {
  const windows = new TimedStates<Window>(store, clock)
  const buckets = new TimedStates<Bucket>(store, clock)
  const adaptive = new TimedStates<Phase>(store, clock)
  return (prefix: string) => make({ windows, buckets, adaptive }, prefix)
}

interface States {
  readonly windows: TimedStates<Window>
  readonly buckets: TimedStates<Bucket>
  readonly adaptive: TimedStates<Phase>
}

const make = (
  { adaptive, buckets, windows }: States,
  prefix: string
): RateLimiter.RateLimiterStore["Service"] => {
  const keyOf = (kind: string, key: string): string => prefixOf("limits", prefix, key) + kind
  const failed = (operation: string, key: string) => (cause: { readonly message: string }) =>
    new RateLimiter.RateLimiterError({
      reason: new RateLimiter.RateLimitStoreError({
        message: describe(operation, cause, prefixOf("limits", prefix), key),
        cause
      })
    })
  return {
    fixedWindow: ({ key, limit, refillRate, tokens }) =>
      windows.change(keyOf("window", key), takeFromWindow({ tokens, limit, refillMs: millis(refillRate) })).pipe(
        Effect.mapError(failed("fixedWindow", key))
      ),
    tokenBucket: ({ key, refillRate, ...options }) =>
      buckets.change(keyOf("bucket", key), takeFromBucket({ ...options, refillMs: millis(refillRate) })).pipe(
        Effect.mapError(failed("tokenBucket", key))
      ),
    adaptiveConsume: ({ fallbackWindow, key, tokens }) =>
      adaptive.change(keyOf("adaptive", key), consume(tokens, millis(fallbackWindow))).pipe(
        Effect.mapError(failed("adaptiveConsume", key))
      ),
    adaptiveFeedback: ({ epoch, key, retryAfter, status, tokens }) =>
      status !== 429 || retryAfter === undefined
        ? Effect.void
        : adaptive.change(keyOf("adaptive", key), reject({ epoch, tokens }, Duration.toMillis(retryAfter))).pipe(
          Effect.mapError(failed("adaptiveFeedback", key))
        )
  }
}
