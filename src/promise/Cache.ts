/** Caches for programs without Effect. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { CacheEntries } from "../features/cache/CacheEntries.ts"
import { CacheLookups, Invalidations } from "../features/cache/CacheLookups.ts"
import { defaults } from "../features/cache/Limits.ts"
import { ExpiryLeases } from "../features/expiring-state/ExpiryLeases.ts"
import * as Arguments from "../layers/kv/Arguments.ts"
import * as Json from "../layers/kv/client/Json.ts"
import { malformed, refuseIf } from "../layers/kv/client/StoreAccess.ts"
import { KeyValueClient } from "../layers/kv/KeyValueClient.ts"
import * as Durations from "../services/options/Durations.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import * as EffectServices from "./EffectServices.ts"
import { callProgram } from "./Errors.ts"
import { type Abortable, onlySignal, type Promises } from "./Runner.ts"

/**
 * Options of a cache.
 *
 * @category options
 * @since 0.2.0
 */
export interface CacheOptions<A> {
  /** Returns the value of a key that is not in the cache. If it fails, the error is not cached. */
  readonly lookup: (key: string) => Promise<A> | A
  /**
   * The time after which a value is looked up again, such as "1 hour". It also applies to values
   * that another program has stored with a longer `timeToLive`.
   */
  readonly timeToLive: Durations.Input
  /**
   * The time for which this process serves a value from its own memory. During that time, it does
   * not see that another client has invalidated the value. Default: 10 seconds, or `timeToLive` if
   * it is shorter.
   */
  readonly inMemoryTTL?: Durations.Input
  /** The number of values that this process keeps in its memory. Default: 1024. */
  readonly inMemoryCapacity?: number
  /**
   * The time for which other calls in this process wait for a running lookup of the same key. After
   * that, one of them begins another lookup, because the first one may hang. Default: 10 seconds.
   */
  readonly shareLookupFor?: Durations.Input
}

/**
 * A cache that is shared by all programs that use its name.
 *
 * **Details**
 *
 * Values are stored as JSON, so a date becomes text. If a process asks several times for a value
 * that is being looked up, it waits for the same lookup. Other processes may look it up too.
 *
 * A value that can't be stored, for example because it is too large, stays in the memory of this
 * process only.
 *
 * **Example** (Remembering a slow request for an hour)
 *
 * ```ts server
 * import { connect } from "titan-raft/promise"
 *
 * const titan = connect({ endpoints: ["http://127.0.0.1:7101", "http://127.0.0.1:7102"] })
 * const rates = titan.cache("rates", {
 *   lookup: async (currency) => ({ currency, rate: 1.25 }), // a slow request to another service
 *   timeToLive: "1 hour"
 * })
 *
 * const { rate } = await rates.get("EUR")
 * console.log(rate) // 1.25
 * await titan.close()
 * ```
 *
 * @category models
 * @since 0.2.0
 */
export interface Cache<out A> {
  /** Returns the value of a key, and looks it up if it is not in the cache. */
  readonly get: (key: string, options?: Abortable) => Promise<A>
  /**
   * Removes a value, so that the next `get` looks it up again. If a lookup of the key is under way
   * in any program, its callers still get its result, but the result is not stored.
   */
  readonly invalidate: (key: string, options?: Abortable) => Promise<void>
}

const names: KnownOptions.Names<CacheOptions<unknown>> = {
  lookup: true,
  timeToLive: true,
  inMemoryTTL: true,
  inMemoryCapacity: true,
  shareLookupFor: true
}

const problemOf = (options: CacheOptions<unknown>): string | undefined => {
  const problem = Arguments.options(options) ?? KnownOptions.problem(options, names, "a cache")
  if (problem !== undefined) return problem
  const { inMemoryCapacity, inMemoryTTL, lookup, timeToLive } = options
  if (typeof lookup !== "function") return "lookup must be the function that returns the value of a key"
  if (!(Arguments.toMs(timeToLive) > 0)) {
    return `timeToLive must be a duration above 0, such as "1 hour", but is ${Arguments.shown(timeToLive)}`
  }
  return Arguments.duration("inMemoryTTL", inMemoryTTL, "10 seconds")
    ?? Arguments.duration("shareLookupFor", options.shareLookupFor, "10 seconds")
    ?? Arguments.wholeNumber("inMemoryCapacity", inMemoryCapacity)
}

/** Returns JSON text, which is empty for `undefined`. */
const toText = (value: unknown): string => {
  if (value === undefined) return ""
  return Result.getOrThrowWith(Json.toText(value), malformed)
}

/** Returns a function that makes caches. */
export const make = ({ run }: Pick<Promises, "run">) => {
  const leases = EffectServices.keep(Effect.map(KeyValueClient, (store) => new ExpiryLeases(store)))
  const invalidations = EffectServices.keep(Effect.sync(() => new Invalidations()))
  return <A>(name: string, options: CacheOptions<A>): Cache<A> => {
    EffectServices.check(name, problemOf(options))
    const { inMemoryCapacity = defaults.inMemoryCapacity, inMemoryTTL = defaults.inMemoryTTL } = options
    const { lookup, shareLookupFor = defaults.shareLookupFor } = options
    const cache = EffectServices.keep(Effect.gen(function*() {
      const store = yield* KeyValueClient
      const clock = yield* Clock.Clock
      return new CacheLookups(new CacheEntries(store, yield* leases(store), clock, name), clock, {
        name,
        invalidations: yield* invalidations(store),
        lookup: (key) => Effect.promise(async () => toText(await callProgram(() => lookup(key)))),
        ttlMs: Durations.toMs(options.timeToLive),
        memoryMs: Durations.toMs(inMemoryTTL),
        capacity: inMemoryCapacity,
        shareMs: Durations.toMs(shareLookupFor)
      })
    }))
    const ask = <B, E extends { readonly cause?: unknown }>(
      key: string,
      use: (cache: CacheLookups) => Effect.Effect<B, E>
    ) =>
      onlySignal((store) =>
        refuseIf(EffectServices.keyProblem(key)).pipe(
          Effect.andThen(cache(store)),
          Effect.flatMap(use),
          Effect.mapError(EffectServices.storeError)
        ), `this method of the cache ${JSON.stringify(name)}`)
    return {
      get: async (key, options) => {
        const text = await run(ask(key, (made) => made.get(key)), options)
        return text === "" ? undefined : JSON.parse(text)
      },
      invalidate: (key, options) => run(ask(key, (made) => made.invalidate(key)), options)
    }
  }
}
