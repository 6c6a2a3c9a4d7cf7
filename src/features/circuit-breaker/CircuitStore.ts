/** Implements Effect's `CircuitBreakerStore`. Each circuit is one key in the key-value store. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import * as Durations from "../../services/options/Durations.ts"
import { describe, report } from "../expiring-state/ErrorMessages.ts"
import type { TimedStates } from "../expiring-state/TimedStates.ts"
import { admit, type Circuit, type Moved, record, refusingMs, renew, type Times } from "./Circuit.ts"
import { defaults, msMax } from "./Limits.ts"

export interface Options {
  readonly prefix?: string | undefined
  readonly probeLease?: Durations.Input | undefined
  readonly idleTimeToLive?: Durations.Input | undefined
  /**
   * The longest time for which this program treats a circuit as open. Only `titan.circuitBreaker`
   * sets it. Effect's breakers instead pass their duration with each call of `record`.
   */
  readonly openDuration?: Durations.Input
}

const millis = (duration: Durations.Input): number => Math.min(msMax, Math.max(0, Math.ceil(Durations.toMs(duration))))

const transition = (key: string, moved: Moved, openFor: Duration.Duration): CircuitBreaker.Transition | undefined => {
  if (moved?.to !== "Open") return moved && { key, ...moved }
  const { from, openings, to } = moved
  return { key, from, to, retryAfter: openFor, consecutiveOpenings: openings }
}

const describeState = (
  key: string,
  circuit: Circuit | undefined,
  nowMs: number,
  times: Times
): CircuitBreaker.State => {
  switch (circuit?.is) {
    case "Open": {
      const retryAfter = Duration.millis(refusingMs(circuit, nowMs, times))
      return { _tag: "Open", key, retryAfter, consecutiveOpenings: circuit.openings }
    }
    case "HalfOpen":
      return {
        _tag: "HalfOpen",
        key,
        probing: refusingMs(circuit, nowMs, times) > 0,
        consecutiveOpenings: circuit.openings
      }
    default:
      return { _tag: "Closed", key }
  }
}

const reject = (reason: CircuitBreaker.CircuitBreakerErrorReason) =>
  Effect.fail(new CircuitBreaker.CircuitBreakerError({ reason }))

const timesOf = (
  { idleTimeToLive = defaults.idleTimeToLive, openDuration, probeLease = defaults.probeLease }: Options
): Times => ({
  probeLeaseMs: Math.max(1, millis(probeLease)),
  idleMs: Math.max(1, millis(idleTimeToLive)),
  openMsMax: millis(openDuration ?? Infinity)
})

export const make = (
  circuits: TimedStates<Circuit>,
  options: Options
): CircuitBreaker.CircuitBreakerStore["Service"] => {
  const name = options.prefix ?? "default"
  const times = timesOf(options)
  const prefix = prefixOf("breakers", name)
  const keyOf = (key: string): string => prefixOf("breakers", name, key) + "circuit"
  const failed = (operation: string, key: string) => (cause: { readonly message: string }) =>
    new CircuitBreaker.CircuitBreakerError({
      reason: new CircuitBreaker.CircuitBreakerStoreError({ message: describe(operation, cause, prefix, key), cause })
    })

  /**
   * Keeps extending the time for which a trial call (a probe) keeps other calls out, until the
   * circuit changes its state or admits another probe.
   */
  const keepProbing = (key: string, generation: number): Effect.Effect<void> => {
    const renewed = circuits.change(keyOf(key), renew(generation, times)).pipe(
      Effect.catch((error) => Effect.as(report("a probe of a circuit was not renewed, and will be again", error), true))
    )
    return Effect.repeat(Effect.andThen(Effect.sleep(times.probeLeaseMs / 3), renewed), { while: (isHeld) => isHeld })
      .pipe(Effect.asVoid)
  }

  return {
    admit: Effect.fnUntraced(function*(key) {
      // The caller may give up while no server answers. If its call was admitted as a probe all the
      // same, nothing renews that probe, so it expires.
      const asked = Effect.interruptible(circuits.change(keyOf(key), admit(times)))
      const admitted = yield* Effect.mapError(asked, failed("admit", key))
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
        circuits.change(keyOf(key), ({ nowMs, state }) => ({ result: describeState(key, state, nowMs, times) })),
        failed("state", key)
      )
  }
}
