/** Rate limits for programs without Effect. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as RateLimiter from "effect/persistence/RateLimiter"
import * as RateLimiterStore from "../features/rate-limit/RateLimiterStore.ts"
import * as Arguments from "../layers/kv/Arguments.ts"
import { refuseIf } from "../layers/kv/client/StoreAccess.ts"
import { KeyValueClient, type Service } from "../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../layers/kv/ReservedPrefixes.ts"
import * as Durations from "../services/options/Durations.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import * as EffectServices from "./EffectServices.ts"
import { type Abortable, onlySignal, type Promises } from "./Runner.ts"

/**
 * Options of a rate limit.
 *
 * A new `limit` and a shorter `window` also apply to calls that are already counted.
 *
 * @category options
 * @since 0.2.0
 */
export interface RateLimitOptions {
  /** The number of calls that each key may make in a window. */
  readonly limit: number
  /** The length of a window, such as "1 minute". */
  readonly window: Durations.Input
  /**
   * `fixed-window` begins a window with the first call, and allows `limit` calls until it ends.
   * `token-bucket` allows `limit` calls at once, and then one more call every `window / limit`.
   * Default: `fixed-window`.
   */
  readonly algorithm?: "fixed-window" | "token-bucket"
}

/**
 * The answer of a rate limit.
 *
 * @category models
 * @since 0.2.0
 */
export interface RateLimitResult {
  readonly allowed: boolean
  readonly limit: number
  /** The number of calls that are still allowed now. */
  readonly remaining: number
  /** The time after which a refused call can be allowed, in milliseconds. 0 if it is allowed. */
  readonly retryAfterMs: number
  /**
   * Headers for an HTTP response: `RateLimit-Limit`, `RateLimit-Remaining`, `RateLimit-Reset`, and
   * `Retry-After` if the call is refused.
   */
  readonly headers: Readonly<Record<string, string>>
}

/**
 * A rate limit that is shared by all programs that use its name.
 *
 * **Details**
 *
 * Each key, such as the address or the id of a user, is limited separately. All calls without a key
 * share one limit. A call counts as `cost` calls, by default 1.
 *
 * **Example** (Refusing a user who asks too often)
 *
 * ```ts server
 * import { connect } from "titan-raft/promise"
 *
 * const titan = connect({ endpoints: ["http://127.0.0.1:7101", "http://127.0.0.1:7102"] })
 * const signups = titan.rateLimit("signups", { limit: 100, window: "1 minute" })
 *
 * const { allowed, headers } = await signups.consume("192.0.2.7")
 * const response = new Response(null, { status: allowed ? 200 : 429, headers })
 * console.log(response.status, response.headers.get("RateLimit-Remaining")) // 200 99
 * await titan.close()
 * ```
 *
 * @category models
 * @since 0.2.0
 */
export interface RateLimit {
  /** Counts a call if it is allowed. A cost of 0 only reads what remains. */
  readonly consume: (key?: string, cost?: number, options?: Abortable) => Promise<RateLimitResult>
  /** Waits until a call is allowed, and counts it. */
  readonly wait: (key?: string, cost?: number, options?: Abortable) => Promise<void>
  /** Forgets the calls of a key, for example after a successful login. */
  readonly reset: (key?: string, options?: Abortable) => Promise<void>
}

const names: KnownOptions.Names<RateLimitOptions> = { limit: true, window: true, algorithm: true }

const algorithms: ReadonlySet<unknown> = new Set(["fixed-window", "token-bucket", undefined])

const problemOf = (options: RateLimitOptions): string | undefined => {
  const problem = Arguments.options(options) ?? KnownOptions.problem(options, names, "a rate limit")
  if (problem !== undefined) return problem
  const { algorithm, limit, window } = options
  if (!Number.isSafeInteger(limit) || limit < 0) return `limit must be a whole number, but is ${Arguments.shown(limit)}`
  const windowMs = Arguments.toMs(window)
  if (!(windowMs > 0 && windowMs < Number.POSITIVE_INFINITY)) {
    return `window must be a duration above 0, such as "1 minute", but is ${Arguments.shown(window)}`
  }
  return algorithms.has(algorithm) ? undefined : "algorithm must be \"fixed-window\" or \"token-bucket\""
}

const toSeconds = (ms: number): string => String(Math.ceil(ms / 1000))

const resultOf = (
  allowed: boolean,
  { limit, remaining }: { readonly limit: number; readonly remaining: number },
  reset: Duration.Duration
): RateLimitResult => {
  const resetMs = Math.ceil(Duration.toMillis(reset))
  return {
    allowed,
    limit,
    remaining,
    retryAfterMs: allowed ? 0 : resetMs,
    headers: {
      "RateLimit-Limit": String(limit),
      "RateLimit-Remaining": String(remaining),
      "RateLimit-Reset": toSeconds(resetMs),
      ...(allowed ? {} : { "Retry-After": toSeconds(resetMs) })
    }
  }
}

/** Takes tokens from Effect's limiter. A refusal is returned as a result instead of an error. */
const consume = (limiter: RateLimiter.RateLimiter, options: RateLimitOptions, key: string, tokens: number) =>
  limiter.consume({ ...options, window: Durations.toMs(options.window), key, tokens }).pipe(
    Effect.map((result) => resultOf(true, result, result.resetAfter)),
    Effect.catchTag("RateLimiterError", ({ reason }) =>
      reason._tag === "RateLimitExceeded"
        ? Effect.succeed(resultOf(false, reason, reason.retryAfter))
        : Effect.fail(EffectServices.storeError(reason)))
  )

/**
 * `wait` retries a refused call after at most this time, because another program may have reset the
 * key.
 */
const askMs = 10_000

const endlessWait = ({ limit }: RateLimitOptions, cost: number): string | undefined =>
  cost > limit ? `a cost of ${cost} is above the limit of ${limit}, so the wait would not end` : undefined

/** Returns a function that makes rate limits. */
export const make = ({ run }: Pick<Promises, "run">) => {
  const stores = EffectServices.keep(
    Effect.gen(function*() {
      return RateLimiterStore.on(yield* KeyValueClient, yield* Clock.Clock)
    })
  )
  return (name: string, options: RateLimitOptions): RateLimit => {
    EffectServices.check(name, problemOf(options))
    const limiterOn = (store: Service) =>
      Effect.flatMap(
        stores(store),
        (storeOf) => Effect.provideService(RateLimiter.make, RateLimiter.RateLimiterStore, storeOf(name))
      )
    const ask = (store: Service, key: string, cost: number) =>
      refuseIf(EffectServices.keyProblem(key) ?? Arguments.wholeNumber("cost", cost)).pipe(
        Effect.andThen(limiterOn(store)),
        Effect.flatMap((limiter) => consume(limiter, options, key, cost))
      )
    const wait = (store: Service, key: string, cost: number) =>
      Effect.andThen(refuseIf(endlessWait(options, cost)), ask(store, key, cost)).pipe(
        Effect.tap(({ retryAfterMs }) => Effect.sleep(Math.min(retryAfterMs, askMs))),
        Effect.repeat({ until: ({ allowed }) => allowed }),
        Effect.asVoid
      )
    const reset = (store: Service, key: string) =>
      refuseIf(EffectServices.keyProblem(key)).pipe(
        Effect.andThen(Effect.suspend(() => store.deleteRange({ prefix: prefixOf("limits", name, key) }))),
        Effect.asVoid
      )
    return {
      consume: (key = "", cost = 1, options) => run(onlySignal((store) => ask(store, key, cost), "consume"), options),
      wait: (key = "", cost = 1, options) => run(onlySignal((store) => wait(store, key, cost), "wait"), options),
      reset: (key = "", options) => run(onlySignal((store) => reset(store, key), "reset"), options)
    }
  }
}
