/** Caches credentials for S3. The first request after half of their lifetime renews them. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import type { Credentials } from "./Bucket.ts"
import type { Failure } from "./Failure.ts"

export interface Issued extends Credentials {
  readonly expiration?: Date
}

export interface Keys {
  readonly current: Effect.Effect<Credentials, Failure>
  /**
   * Drops credentials that S3 has refused, so that the next request gets new ones. Absent if the
   * credentials are fixed and can't be renewed.
   */
  readonly forget?: (refused: Credentials) => void
}

interface Kept {
  readonly credentials: Credentials
  readonly expiresAtMs: number
}

const pauseMsMin = 10_000

/**
 * The longest time for which credentials are used without a renewal. Keys from a file never expire,
 * but the operator may replace them.
 */
const pauseMsMax = 30 * 60_000

const toKept = ({ accessKeyId, expiration, secretAccessKey, sessionToken }: Issued): Kept => ({
  credentials: { accessKeyId, secretAccessKey, ...sessionToken ? { sessionToken } : {} },
  expiresAtMs: expiration?.getTime() || Infinity
})

export const make = (issue: Effect.Effect<Issued, Failure>): Keys => {
  let kept: Kept | undefined
  let renewAtMs = 0
  const current = Effect.gen(function*() {
    const nowMs = yield* Clock.currentTimeMillis
    if (kept !== undefined && nowMs < renewAtMs) return kept.credentials
    const next = yield* Effect.catch(
      Effect.map(issue, toKept),
      (failure) => kept !== undefined && nowMs < kept.expiresAtMs ? Effect.succeed(kept) : Effect.fail(failure)
    )
    kept = next
    renewAtMs = nowMs + Math.min(pauseMsMax, Math.max(pauseMsMin, (next.expiresAtMs - nowMs) / 2))
    return next.credentials
  })
  return {
    current: Semaphore.makeUnsafe(1).withPermit(current),
    forget: (refused) => {
      if (kept?.credentials === refused) kept = undefined
    }
  }
}
