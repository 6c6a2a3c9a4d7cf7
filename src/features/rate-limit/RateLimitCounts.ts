/**
 * The arithmetic of rate limits: fixed windows and token buckets.
 *
 * Each state records the options that it was written with, so that a program with other options can
 * adjust it. States from earlier versions of Titan lack those fields.
 */
import type { Present, Step } from "../expiring-state/TimedStates.ts"

/** The tokens that were taken in a window. The window ends when the state expires. */
export interface Window {
  readonly taken: number
  /** The beginning of the window. */
  readonly sinceMs?: number
  readonly refillMs?: number
  readonly limit?: number | undefined
}

export interface WindowOptions {
  readonly tokens: number
  readonly refillMs: number
  readonly limit: number | undefined
}

/**
 * Shortens a window that began under other options, if it would end earlier under the options of
 * the present caller.
 */
const shortened = (present: Present<Window>, { limit, refillMs }: WindowOptions): Present<Window> => {
  const { expiresMs, nowMs, state } = present
  if (state === undefined) return present
  const hasSameLimit = limit === undefined || state.limit === undefined || state.limit === limit
  if (state.refillMs === refillMs && hasSameLimit) return present
  const endsMs = (state.sinceMs ?? nowMs) + refillMs * (limit ?? state.taken)
  if (endsMs >= expiresMs) return present
  return endsMs > nowMs ? { ...present, expiresMs: endsMs } : { ...present, state: undefined, expiresMs: nowMs }
}

/**
 * Takes tokens from a window. Returns the window's total including these tokens, and the time until
 * the window ends. With a limit, the window begins with the first token and lasts until `limit`
 * tokens would be refilled; a request beyond the limit takes none. Without a limit, each token
 * extends the window.
 */
export const takeFromWindow =
  (options: WindowOptions) => (found: Present<Window>): Step<Window, readonly [taken: number, ttlMs: number]> => {
    const { limit, refillMs, tokens } = options
    const { expiresMs, nowMs, state } = shortened(found, options)
    const taken = (state?.taken ?? 0) + tokens
    const terms = { sinceMs: state?.sinceMs ?? nowMs, refillMs, limit }
    const isOpen = state !== undefined
    if (limit !== undefined && taken > limit) {
      const result = [taken, expiresMs - nowMs] as const
      // A state from an earlier version of Titan has no `sinceMs`. If its window was shortened,
      // store the state even though the request is refused. Otherwise, each refusal would begin the
      // shortened window again.
      return isOpen && state.sinceMs === undefined && expiresMs < found.expiresMs
        ? { result, next: { state: { ...state, ...terms }, expiresMs } }
        : { result }
    }
    const endsMs = limit === undefined
      ? expiresMs + refillMs * tokens
      : isOpen || tokens <= 0
      ? expiresMs
      : nowMs + refillMs * limit
    const result = [taken, endsMs - nowMs] as const
    return tokens === 0 || (!isOpen && endsMs <= nowMs)
      ? { result }
      : { result, next: { state: { taken, ...terms }, expiresMs: endsMs } }
  }

export interface Bucket {
  /**
   * The tokens that are left. Negative if callers have taken tokens that are yet to be refilled.
   */
  readonly tokens: number
  /** The beginning of the current refill interval. */
  readonly sinceMs: number
  /** The highest limit so far, so that a raised limit adds its extra tokens only once. */
  readonly limit?: number
}

export interface BucketOptions {
  readonly tokens: number
  readonly refillMs: number
  readonly limit: number
  readonly allowOverflow: boolean
}

/**
 * Adds one token for each refill interval that has passed, plus the amount by which the limit was
 * raised. If the bucket is then full, its current interval restarts now.
 */
const refill = (bucket: Bucket | undefined, nowMs: number, { limit, refillMs }: BucketOptions): Bucket => {
  if (bucket === undefined) return { tokens: limit, sinceMs: nowMs }
  const intervals = Math.max(0, Math.floor((nowMs - bucket.sinceMs) / refillMs))
  const raised = Math.max(0, limit - (bucket.limit ?? limit))
  const tokens = Math.min(limit, bucket.tokens + intervals + raised)
  return { tokens, sinceMs: tokens >= limit ? nowMs : bucket.sinceMs + intervals * refillMs }
}

/**
 * Takes tokens from a bucket. Returns the number that is left, and the time since the current
 * refill interval began. The number is negative if there were too few; then the tokens are only
 * taken with `allowOverflow`.
 */
export const takeFromBucket =
  (options: BucketOptions) =>
  ({ nowMs, state }: Present<Bucket>): Step<Bucket, readonly [remaining: number, elapsedMs: number]> => {
    const { sinceMs, tokens } = refill(state, nowMs, options)
    const remaining = tokens - options.tokens
    const result = [remaining, Math.max(0, nowMs - sinceMs)] as const
    // Refilled tokens need no write, because the next call computes them again.
    if (remaining < 0 && !options.allowOverflow) return { result }
    const fullMs = sinceMs + Math.ceil(options.limit - remaining) * options.refillMs
    const limit = Math.max(options.limit, state?.limit ?? 0)
    return options.tokens === 0 || (state === undefined && fullMs <= nowMs)
      ? { result }
      : { result, next: { state: { tokens: remaining, sinceMs, limit }, expiresMs: fullMs } }
  }
