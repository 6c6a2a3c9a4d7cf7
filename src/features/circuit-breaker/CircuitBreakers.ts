/** The store of Effect's `CircuitBreaker`, for circuits that all programs share. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import * as Arguments from "../../layers/kv/Arguments.ts"
import { refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { layerPer } from "../../services/composition/LayerPerService.ts"
import type * as Durations from "../../services/options/Durations.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import { TimedStates } from "../expiring-state/TimedStates.ts"
import type { Circuit } from "./Circuit.ts"
import * as CircuitStore from "./CircuitStore.ts"

/**
 * Options of `layerCircuitBreakerStore`.
 *
 * @category options
 * @since 0.2.0
 */
export interface CircuitBreakerStoreOptions {
  /**
   * Layers with different prefixes share no circuits. Any text is allowed. Default: `"default"`.
   */
  readonly prefix?: string | undefined
  /**
   * A half-open circuit admits one trial call, the probe. If the probing program dies, another call
   * may probe after this time. Default: 10 seconds.
   */
  readonly probeLease?: Durations.Input | undefined
  /** The time after which an unused circuit is forgotten. Default: 1 hour. */
  readonly idleTimeToLive?: Durations.Input | undefined
}

/**
 * Provides the store of Effect's `CircuitBreaker`, so that all programs share the state of a
 * circuit.
 *
 * **Details**
 *
 * A call through a closed circuit costs two reads. It writes only if its outcome changes the state.
 * With the policy `consecutive`, that is each failure, and the first success after a failure. With
 * `rate`, it is every outcome until the last `size` calls have all succeeded.
 *
 * A probe is the trial call that a half-open circuit admits. While it runs, other calls are refused
 * for as long as the circuit was open before, and at least for a second. Then another call may
 * probe too, and the first success closes the circuit.
 *
 * Times are those of the programs' clocks. If clocks differ by a second, a circuit can be open for
 * up to a second less or more. Clocks that differ by more than `probeLease` allow two probes at a
 * time.
 *
 * **Gotchas**
 *
 * If no server answers, a call waits for the client's deadline and then runs without its outcome
 * being recorded. Set a shorter deadline in the options of `RaftClientHttp.layer` if that is too
 * long.
 *
 * A new `openDuration` applies from the next opening.
 *
 * **Example** (Sparing a payment service that fails)
 *
 * ```ts
 * import { Effect, Layer } from "effect"
 * import { CircuitBreaker } from "effect/persistence"
 * import { KeyValueClient, Persistence, RaftClientHttp } from "titan-raft"
 *
 * const program = Effect.gen(function*() {
 *   const breaker = yield* CircuitBreaker.CircuitBreaker
 *   yield* Effect.log("charging").pipe(breaker.execute({ key: "payments" }))
 * })
 *
 * const Live = CircuitBreaker.layer({
 *   tripPolicy: CircuitBreaker.consecutive(5),
 *   openDuration: "30 seconds"
 * }).pipe(
 *   Layer.provide(Persistence.layerCircuitBreakerStore()),
 *   Layer.provide(KeyValueClient.KeyValueClient.layer),
 *   Layer.provide(RaftClientHttp.layer({ endpoints: ["http://127.0.0.1:7101"] }))
 * )
 *
 * const guarded = Effect.provide(program, Live)
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layerCircuitBreakerStore = (
  options: CircuitBreakerStoreOptions = {}
): Layer.Layer<CircuitBreaker.CircuitBreakerStore, never, KeyValueClient> =>
  layerPer(KeyValueClient, () =>
    Layer.effect(
      CircuitBreaker.CircuitBreakerStore,
      Effect.gen(function*() {
        const names = { prefix: true, probeLease: true, idleTimeToLive: true } as const
        KnownOptions.check(options, names, "the store of circuit breakers")
        const problem = Arguments.duration("probeLease", options.probeLease, "10 seconds")
          ?? Arguments.duration("idleTimeToLive", options.idleTimeToLive, "1 hour")
        yield* Effect.orDie(refuseIf(problem))
        return CircuitStore.make(new TimedStates<Circuit>(yield* KeyValueClient, yield* Clock.Clock), options)
      })
    ))
