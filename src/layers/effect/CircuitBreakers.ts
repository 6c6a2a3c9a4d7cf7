/**
 * The store of Effect's `CircuitBreaker`, for circuits that all programs share.
 */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import * as Durations from "../../services/Durations.ts"
import * as KnownOptions from "../../services/KnownOptions.ts"
import { prefixOf } from "../coordination/Names.ts"
import * as Arguments from "../kv/Arguments.ts"
import { KeyValueClient } from "../kv/Client.ts"
import { refuseIf } from "../kv/client/StoreAccess.ts"
import { admit, type Circuit, type Moved, record, renew, type Times } from "./Circuit.ts"
import { describe, report } from "./Failures.ts"
import { TimedStates } from "./TimedStates.ts"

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
   * The time after which another call may take over from a probe whose program has died. Default:
   * 10 seconds.
   */
  readonly probeLease?: Durations.Input | undefined
  /** The time after which an unused circuit is forgotten. Default: 1 hour. */
  readonly idleTimeToLive?: Durations.Input | undefined
}

/** The longest time that is stored, in milliseconds. */
const msMax = 2 ** 50

const millis = (duration: Durations.Input): number => Math.min(msMax, Math.max(0, Math.ceil(Durations.toMs(duration))))

const transition = (key: string, moved: Moved, openFor: Duration.Duration): CircuitBreaker.Transition | undefined => {
  if (moved?.to !== "Open") return moved && { key, ...moved }
  const { from, openings, to } = moved
  return { key, from, to, retryAfter: openFor, consecutiveOpenings: openings }
}

const describeState = (key: string, circuit: Circuit | undefined, nowMs: number): CircuitBreaker.State => {
  switch (circuit?.is) {
    case "Open": {
      const retryAfter = Duration.millis(Math.max(0, circuit.untilMs - nowMs))
      return { _tag: "Open", key, retryAfter, consecutiveOpenings: circuit.openings }
    }
    case "HalfOpen":
      return {
        _tag: "HalfOpen",
        key,
        probing: nowMs < circuit.probeUntilMs,
        consecutiveOpenings: circuit.openings
      }
    default:
      return { _tag: "Closed", key }
  }
}

const reject = (reason: CircuitBreaker.CircuitBreakerErrorReason) =>
  Effect.fail(new CircuitBreaker.CircuitBreakerError({ reason }))

const make = (
  store: KeyValueClient["Service"],
  clock: Clock.Clock,
  name: string,
  times: Times
): CircuitBreaker.CircuitBreakerStore["Service"] => {
  const circuits = new TimedStates<Circuit>(store, clock)
  const prefix = prefixOf("breakers", name)
  const keyOf = (key: string): string => prefixOf("breakers", name, key) + "circuit"
  const failed = (operation: string, key: string) => (cause: { readonly message: string }) =>
    new CircuitBreaker.CircuitBreakerError({
      reason: new CircuitBreaker.CircuitBreakerStoreError({ message: describe(operation, cause, prefix, key), cause })
    })

  /** Renews the time of a probe until the circuit no longer belongs to it. */
  const keepProbing = (key: string, generation: number): Effect.Effect<void> => {
    const renewed = circuits.change(keyOf(key), renew(generation, times)).pipe(
      Effect.catch((error) => Effect.as(report("a probe of a circuit was not renewed, and will be again", error), true))
    )
    return Effect.repeat(Effect.andThen(Effect.sleep(times.probeLeaseMs / 3), renewed), { while: (isHeld) => isHeld })
      .pipe(Effect.asVoid)
  }

  return {
    admit: Effect.fnUntraced(function*(key) {
      const admitted = yield* Effect.mapError(circuits.change(keyOf(key), admit(times)), failed("admit", key))
      if (admitted._tag === "Open") {
        return yield* reject(new CircuitBreaker.CircuitOpen({ key, retryAfter: Duration.millis(admitted.remainingMs) }))
      }
      if (admitted._tag === "Probing") return yield* reject(new CircuitBreaker.CircuitHalfOpen({ key }))
      const { generation, isProbe, isTransition, openings } = admitted
      if (isProbe) yield* Effect.forkScoped(Effect.interruptible(keepProbing(key, generation)))
      return {
        generation,
        probe: isProbe,
        consecutiveOpenings: openings,
        transition: isTransition ? { key, from: "Open", to: "HalfOpen" } : undefined
      }
    }),
    record: ({ key, openFor, ...given }) =>
      Effect.mapBoth(circuits.change(keyOf(key), record({ ...given, openForMs: millis(openFor) }, times)), {
        onFailure: failed("record", key),
        onSuccess: (moved) => transition(key, moved, openFor)
      }),
    state: (key) =>
      Effect.mapError(
        circuits.change(keyOf(key), ({ nowMs, state }) => ({ result: describeState(key, state, nowMs) })),
        failed("state", key)
      )
  }
}

/**
 * Provides the store of Effect's `CircuitBreaker`, so that all programs share the state of a
 * circuit.
 *
 * **Details**
 *
 * A call through a closed circuit costs two reads. It writes only if that changes something: with
 * `consecutive`, a failure or the first success after one; with `rate`, every outcome until the
 * last `size` calls have all succeeded.
 *
 * Times are those of the programs' clocks. If clocks differ by a second, a circuit can be open for
 * up to a second less or more. Clocks that differ by more than `probeLease` allow two probes at a
 * time.
 *
 * **Gotchas**
 *
 * If no server answers, a call waits for the client's deadline before it runs unrecorded. Set a
 * shorter one in the options of `RaftClientHttp.layer` if that is too long.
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
  Layer.effect(
    CircuitBreaker.CircuitBreakerStore,
    Effect.gen(function*() {
      const names = { prefix: true, probeLease: true, idleTimeToLive: true } as const
      KnownOptions.check(options, names, "the store of circuit breakers")
      const problem = Arguments.duration("probeLease", options.probeLease, "10 seconds")
        ?? Arguments.duration("idleTimeToLive", options.idleTimeToLive, "1 hour")
      yield* Effect.orDie(refuseIf(problem))
      return make(yield* KeyValueClient, yield* Clock.Clock, options.prefix ?? "default", {
        probeLeaseMs: Math.max(1, millis(options.probeLease ?? "10 seconds")),
        idleMs: Math.max(1, millis(options.idleTimeToLive ?? "1 hour"))
      })
    })
  )
