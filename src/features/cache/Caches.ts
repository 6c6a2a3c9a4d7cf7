/** Effect's `Persistence` on the replicated store. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as EffectPersistence from "effect/persistence/Persistence"
import type * as Scope from "effect/Scope"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { layerPer } from "../../services/composition/LayerPerService.ts"
import { ExpiryLeases } from "../expiring-state/ExpiryLeases.ts"
import { CacheEntries, type Claim } from "./CacheEntries.ts"

type Backing = EffectPersistence.BackingPersistenceStore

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
 * Wraps the entries so that a lookup can't store a value that was invalidated meanwhile. A cache
 * miss *claims* its key with a placeholder (`CacheEntries.ts`), and the following write succeeds
 * only if that placeholder is still there.
 *
 * Effect's interface has only separate reads and writes, so this pairs them by fiber. That works
 * because `PersistedCache` and `RequestResolver.persisted` run the read, the lookup and the write
 * in one fiber.
 */
const withClaims = Effect.fnUntraced(function*(entries: CacheEntries) {
  const inBackground = yield* FiberSet.makeRuntime<never, void>()
  /**
   * Holds, for each fiber, the claims from its latest cache miss, until their values are stored.
   */
  const misses = new WeakMap<Fiber.Fiber<unknown, unknown>, Map<string, Claim>>()
  const release = (claims: ReadonlyMap<string, Claim> | undefined): void => {
    if (claims !== undefined && claims.size > 0) inBackground(entries.release(claims.values()))
  }
  const begin = (fiber: Fiber.Fiber<unknown, unknown>, claims: ReadonlyArray<Claim>): undefined => {
    if (claims.length === 0) return
    // A lookup ends without a write if it is interrupted, or if its result is not cached. So
    // release the remaining claims when the fiber ends.
    if (!misses.has(fiber)) fiber.addObserver(() => release(misses.get(fiber)))
    release(misses.get(fiber))
    misses.set(fiber, new Map(claims.map((claim) => [claim.key, claim])))
  }
  /**
   * Takes the current fiber's claims on `keys` (all its claims if `undefined`) out of `misses`, and
   * runs `request` with them. Releases the claims if the request fails.
   */
  const ending = <A, E>(
    keys: ReadonlyArray<string> | undefined,
    request: (claims: ReadonlyMap<string, Claim>, fiber: Fiber.Fiber<unknown, unknown>) => Effect.Effect<A, E>
  ) =>
    Effect.withFiber((fiber) => {
      const missed = misses.get(fiber)
      const claims = new Map<string, Claim>()
      for (const key of keys ?? missed?.keys() ?? []) {
        const claim = missed?.get(key)
        if (claim !== undefined) claims.set(key, claim)
        missed?.delete(key)
      }
      const requested = request(claims, fiber)
      return claims.size === 0 ? requested : Effect.onError(requested, () => Effect.sync(() => release(claims)))
    })
  return {
    get: (key) =>
      ending(
        [key],
        (_, fiber) =>
          Effect.map(entries.getOrClaim(key), (found) => found._tag === "Hit" ? found.value : begin(fiber, [found]))
      ),
    getMany: (keys) =>
      ending(keys, (_, fiber) =>
        Effect.map(entries.getOrClaimMany(keys), ({ claims, values }) => {
          begin(fiber, claims)
          return values
        })),
    set: (key, value, ttl) =>
      ending([key], (claims) => {
        const claim = claims.get(key)
        return claim === undefined ? entries.set(key, value, ttl) : Effect.asVoid(entries.fill(claim, value, ttl))
      }),
    setMany: (all) => ending(all.map(([key]) => key), (claims) => entries.setMany(all, claims)),
    remove: (key) => ending([key], () => entries.remove(key)),
    clear: ending(undefined, () => entries.clear)
  } satisfies Backing
})

/**
 * Provides Effect's `BackingPersistence`, which stores the results of requests on every server of
 * the cluster.
 *
 * **Details**
 *
 * An entry expires by the clock of the program that reads it. The cluster deletes it soon after:
 * the delay is at most a quarter of its time to live plus 12 seconds. If the leader changes, the
 * countdown to the deletion starts again. Entries that expire at about the same time share a lease,
 * so an entry costs one write. `setMany` writes up to 128 entries in one transaction.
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
export const layerBacking: Layer.Layer<EffectPersistence.BackingPersistence, never, KeyValueClient> = layerPer(
  KeyValueClient,
  () => backingOf(Effect.succeed)
)

/**
 * Provides Effect's `Persistence`, for caches that all programs share.
 *
 * **Details**
 *
 * A lookup doesn't store its result if any program has removed, cleared or set the key meanwhile. A
 * lookup is a read that finds nothing, followed by a write of that key in the same fiber, as in
 * `PersistedCache` and `RequestResolver.persisted`. Such a read also costs a write, which reserves
 * the key.
 *
 * A hit costs a read. An entry has at most 1 MiB of JSON (`--value-bytes-max`), and keeps its
 * original time to live.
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
export const layer: Layer.Layer<EffectPersistence.Persistence, never, KeyValueClient> = layerPer(
  KeyValueClient,
  () => Layer.provide(Layer.fresh(EffectPersistence.layer), backingOf(withClaims))
)
