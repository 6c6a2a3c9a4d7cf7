/**
 * Effect's `Persistence` on the replicated store.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as EffectPersistence from "effect/persistence/Persistence"
import type * as Scope from "effect/Scope"
import { KeyValueClient } from "../kv/Client.ts"
import { CacheEntries, type Claim } from "./CacheEntries.ts"
import { ExpiryLeases } from "./ExpiryLeases.ts"

type Backing = EffectPersistence.BackingPersistenceStore

interface Miss {
  readonly key: string
  readonly claim: Claim
  /** Stops waiting for the end of the fiber. */
  readonly forget: () => void
}

const backingOf = (adapt: (entries: CacheEntries) => Effect.Effect<Backing, never, Scope.Scope>) =>
  Layer.effect(
    EffectPersistence.BackingPersistence,
    Effect.gen(function*() {
      const store = yield* KeyValueClient
      const clock = yield* Clock.Clock
      const leases = new ExpiryLeases(store)
      return { make: (storeId) => Effect.suspend(() => adapt(new CacheEntries(store, leases, clock, storeId))) }
    })
  )

/**
 * Ties a `set` to the miss before it. Effect's interface has no lookups, but `PersistedCache` runs
 * `get`, the lookup and `set` in one fiber.
 */
const withClaims = Effect.fnUntraced(function*(entries: CacheEntries) {
  const inBackground = yield* FiberSet.makeRuntime<never, void>()
  /** The latest miss of each fiber, until its value is stored. */
  const misses = new WeakMap<Fiber.Fiber<unknown, unknown>, Miss>()
  const begin = (fiber: Fiber.Fiber<unknown, unknown>, key: string, claim: Claim): undefined => {
    const earlier = misses.get(fiber)
    if (earlier !== undefined) inBackground(end(fiber, earlier).release)
    // A lookup that is interrupted, or whose result is not to be kept, ends without a `set`.
    misses.set(fiber, { key, claim, forget: fiber.addObserver(() => void inBackground(claim.release)) })
  }
  const end = (fiber: Fiber.Fiber<unknown, unknown>, { claim, forget }: Miss): Claim => {
    misses.delete(fiber)
    forget()
    return claim
  }
  /** Forgets a miss when the same fiber changes or reads its key again. */
  const superseding = <A, E>(request: Effect.Effect<A, E>, isAffected: (key: string) => boolean) =>
    Effect.withFiber((fiber) => {
      const miss = misses.get(fiber)
      if (miss !== undefined && isAffected(miss.key)) end(fiber, miss)
      return request
    })
  return {
    getMany: entries.getMany,
    get: (key) =>
      Effect.withFiber((fiber) =>
        Effect.map(
          superseding(entries.getOrClaim(key), (missed) => missed === key),
          (found) => found._tag === "Hit" ? found.value : begin(fiber, key, found)
        )
      ),
    set: (key, value, ttl) =>
      Effect.withFiber((fiber) => {
        const miss = misses.get(fiber)
        if (miss?.key !== key) return entries.set(key, value, ttl)
        const { fill, release } = end(fiber, miss)
        return Effect.asVoid(Effect.onError(fill(value, ttl), () => Effect.sync(() => inBackground(release))))
      }),
    setMany: (all) => superseding(entries.setMany(all), (missed) => all.some(([key]) => key === missed)),
    remove: (key) => superseding(entries.remove(key), (missed) => missed === key),
    clear: superseding(entries.clear, () => true)
  } satisfies Backing
})

/**
 * Provides Effect's `BackingPersistence`, which stores the results of requests on every server of
 * the cluster.
 *
 * **Details**
 *
 * An entry expires by the clock of the program that reads it. The cluster deletes it soon after:
 * at most a quarter of its time to live and 12 seconds later, or after a change of the leader when
 * that time has passed once more. Entries that expire at about the same time share a lease, so an
 * entry costs one write. `setMany` writes up to 128 entries in one transaction.
 *
 * The entries of the store `users` have keys that begin with `_titan/caches/users/`.
 *
 * **Example** (Writing an entry without a schema)
 *
 * ```ts
 * import { Duration, Effect } from "effect"
 * import { Persistence as EffectPersistence } from "effect/persistence"
 * import { Persistence } from "titan-raft"
 *
 * const remember = Effect.gen(function*() {
 *   const users = yield* (yield* EffectPersistence.BackingPersistence).make("users")
 *   yield* users.set("ada", { age: 36 }, Duration.minutes(10))
 * }).pipe(Effect.scoped, Effect.provide(Persistence.layerBacking))
 * ```
 *
 * @see `layer` for Effect's `Persistence` itself
 * @category layers
 * @since 0.2.0
 */
export const layerBacking: Layer.Layer<EffectPersistence.BackingPersistence, never, KeyValueClient> = backingOf(
  Effect.succeed
)

/**
 * Provides Effect's `Persistence`, for caches that all programs share.
 *
 * **Details**
 *
 * A lookup doesn't store its result if any program has removed, cleared or set the key meanwhile.
 * A lookup is a `get` that finds nothing, followed by a `set` of that key in the same fiber, as in
 * `PersistedCache`. Such a `get` costs a write.
 *
 * **Example** (Remembering the results of a slow request for an hour)
 *
 * ```ts
 * import { Effect, Layer, Schema } from "effect"
 * import { Persistable, PersistedCache } from "effect/persistence"
 * import { KeyValueClient, Persistence, RaftClientHttp } from "titan-raft"
 *
 * class Rate extends Persistable.Class<{ payload: { currency: string } }>()("Rate", {
 *   primaryKey: ({ currency }) => currency,
 *   success: Schema.Finite
 * }) {}
 *
 * const program = Effect.gen(function*() {
 *   const rates = yield* PersistedCache.make((_: Rate) => Effect.succeed(1.1), {
 *     storeId: "rates",
 *     timeToLive: () => "1 hour"
 *   })
 *   return yield* rates.get(new Rate({ currency: "EUR" }))
 * })
 *
 * const Live = Persistence.layer.pipe(
 *   Layer.provide(KeyValueClient.KeyValueClient.layer),
 *   Layer.provide(RaftClientHttp.layer({ endpoints: ["http://127.0.0.1:7101"] }))
 * )
 *
 * const cached = Effect.scoped(Effect.provide(program, Live))
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layer: Layer.Layer<EffectPersistence.Persistence, never, KeyValueClient> = EffectPersistence.layer.pipe(
  Layer.provide(backingOf(withClaims))
)
