/** The store of Effect's `RateLimiter`, for limits that apply to all programs together. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RateLimiter from "effect/persistence/RateLimiter"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { layerPer } from "../../services/composition/LayerPerService.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import * as RateLimiterStore from "./RateLimiterStore.ts"

/**
 * Options of `layerRateLimiterStore`.
 *
 * @category options
 * @since 0.2.0
 */
export interface RateLimiterStoreOptions {
  /** Layers with different prefixes share no limits. Any text is allowed. Default: `"default"`. */
  readonly prefix?: string | undefined
}

/**
 * Provides the store of Effect's `RateLimiter`, so that a limit applies to all programs together.
 *
 * **Details**
 *
 * Requests that one program makes at the same time for the same key share a transaction.
 *
 * Times are those of the programs' clocks. If clocks differ by a second, a window can last up to a
 * second less or more. Nobody waits longer than one window because of a clock that is far ahead.
 *
 * If you change the options, a new limit or a shorter window applies at once. A longer fixed window
 * applies only after the present window has ended.
 *
 * **Example** (Ten requests a second for all programs together)
 *
 * ```ts
 * import { Effect, Layer } from "effect"
 * import { RateLimiter } from "effect/persistence"
 * import { KeyValueClient, Persistence, RaftClientHttp } from "titan-raft"
 *
 * const program = Effect.gen(function*() {
 *   const withLimit = yield* RateLimiter.makeWithRateLimiter
 *   yield* Effect.log("calling").pipe(
 *     withLimit({ key: "payments", limit: 10, window: "1 second", onExceeded: "delay" })
 *   )
 * })
 *
 * const Live = RateLimiter.layer.pipe(
 *   Layer.provide(Persistence.layerRateLimiterStore()),
 *   Layer.provide(KeyValueClient.KeyValueClient.layer),
 *   Layer.provide(RaftClientHttp.layer({ endpoints: ["http://127.0.0.1:7101"] }))
 * )
 *
 * const limited = Effect.provide(program, Live)
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layerRateLimiterStore = (
  options: RateLimiterStoreOptions = {}
): Layer.Layer<RateLimiter.RateLimiterStore, never, KeyValueClient> =>
  layerPer(KeyValueClient, () =>
    Layer.effect(
      RateLimiter.RateLimiterStore,
      Effect.gen(function*() {
        KnownOptions.check(options, { prefix: true }, "the store of rate limiters")
        return RateLimiterStore.on(yield* KeyValueClient, yield* Clock.Clock)(options.prefix ?? "default")
      })
    ))
