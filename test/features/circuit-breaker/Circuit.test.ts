/**
 * The states of a circuit, compared with Effect's own store in memory.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import * as TestClock from "effect/testing/TestClock"
import { admit, type Circuit, record, renew, type Times } from "../../../src/features/circuit-breaker/Circuit.ts"
import { Draws } from "../../../src/testing/Draws.ts"
import * as LocalStates from "../expiring-state/localStates.ts"

const hour = 3_600_000
const times: Times = { probeLeaseMs: 10_000, idleMs: hour }
const patient: Times = { ...times, probeLeaseMs: 1000 * hour }

const policies = [
  CircuitBreaker.consecutive(1),
  CircuitBreaker.consecutive(3),
  CircuitBreaker.rate({ threshold: 0.5, size: 6, minimumCalls: 3 }),
  CircuitBreaker.rate({ threshold: 0.2, size: 10 }),
  CircuitBreaker.rate({ threshold: 0, size: 4 })
]

/** Describes an admission or a refusal, without the generation. */
const admission = (exit: Exit.Exit<CircuitBreaker.Admission, CircuitBreaker.CircuitBreakerError>) => {
  if (Exit.isSuccess(exit)) {
    const { consecutiveOpenings, probe, transition } = exit.value
    return { isProbe: probe, openings: consecutiveOpenings, isTransition: transition !== undefined }
  }
  const reason = exit.cause.reasons.flatMap((one) => one._tag === "Fail" ? one.error.reason : [])[0]
  return reason?._tag === "CircuitOpen" ? Duration.toMillis(reason.retryAfter) : reason?._tag
}

describe("a circuit", () => {
  it.effect("opens, probes and closes as Effect's own does", () =>
    Effect.gen(function*() {
      const memory = yield* CircuitBreaker.CircuitBreakerStore
      const seen = new Set<string>()
      for (let seed = 0; seed < 20; seed++) {
        const draws = new Draws(seed)
        const tripPolicy = policies[seed % policies.length] ?? CircuitBreaker.consecutive(2)
        const key = String(seed)
        const circuit = LocalStates.make<Circuit>()
        const calls: Array<readonly [ours: number, theirs: number]> = []
        for (let step = 0; step < 200; step++) {
          if (draws.happens(0.5)) {
            // Effect's probes have no time limit.
            const isOverdue = yield* circuit.change(({ nowMs, state }) => ({
              result: state?.is === "HalfOpen" && state.probeUntilMs > 0 && state.probeUntilMs <= nowMs
            }))
            if (isOverdue) continue
            const ours = yield* circuit.change(admit(patient))
            const theirs = yield* Effect.exit(Effect.scoped(memory.admit(key)))
            const { _tag, generation, ...admitted } = { generation: 0, ...ours }
            const expected = ours._tag === "Open"
              ? ours.remainingMs
              : ours._tag === "Probing"
              ? "CircuitHalfOpen"
              : admitted
            assert.deepStrictEqual(expected, admission(theirs), `seed ${seed}, step ${step}`)
            if (Exit.isSuccess(theirs)) calls.push([generation, theirs.value.generation])
            seen.add(_tag)
          } else if (calls.length > 0) {
            const [[ours, theirs] = [0, 0]] = calls.splice(draws.below(calls.length), 1)
            const outcome = draws.pick(["Success", "Failure", "Ignored"] as const)
            const openForMs = draws.pick([0, 1000, 30_000])
            const openFor = Duration.millis(openForMs)
            const moved = yield* circuit.change(record({ generation: ours, outcome, tripPolicy, openForMs }, patient))
            const transition = yield* memory.record({ key, generation: theirs, outcome, tripPolicy, openFor })
            const { from, to } = transition ?? {}
            const openings = transition?.to === "Open" ? { openings: transition.consecutiveOpenings } : {}
            assert.deepStrictEqual<unknown>(
              moved,
              transition && { from, to, ...openings },
              `seed ${seed}, step ${step}`
            )
            if (moved !== undefined) seen.add(`${moved.from} ${moved.to}`)
          }
          yield* TestClock.adjust(draws.pick([0, 0, 0, 100, 5000, 40_000]))
        }
      }
      assert.sameMembers([...seen], ["Admitted", "Open", "Probing", "Closed Open", "HalfOpen Open", "HalfOpen Closed"])
    }).pipe(Effect.provide(CircuitBreaker.layerStoreMemory())))

  it("costs no write for successful calls, once the latest outcomes are all good", () => {
    const closed: Circuit = {
      is: "Closed",
      generation: 5,
      openings: 0,
      openForMs: 0,
      streak: 0,
      outcomes: "0000",
      resetMs: 0
    }
    const present = { state: closed, expiresMs: hour + 100, nowMs: 100, revision: 9 }
    assert.notProperty(admit(times)(present), "next")
    for (const tripPolicy of [CircuitBreaker.consecutive(1), CircuitBreaker.rate({ size: 4 })]) {
      const good = { generation: 5, outcome: "Success", tripPolicy, openForMs: 1 } as const
      assert.notProperty(record(good, times)(present), "next")
      assert.property(record({ ...good, outcome: "Failure" }, times)(present), "next")
    }
    // Extends its time before it expires.
    assert.deepStrictEqual(admit(times)({ ...present, nowMs: 200 }).next?.expiresMs, 200 + hour * 9 / 8)
  })

  it.effect("lets another call take over from a probe that is not renewed, and fences the first", () =>
    Effect.gen(function*() {
      const circuit = LocalStates.make<Circuit>()
      const outcomeOf = (generation: number, outcome: "Success" | "Failure") =>
        circuit.change(
          record({ generation, outcome, tripPolicy: CircuitBreaker.consecutive(1), openForMs: 60_000 }, times)
        )
      const admitted = Effect.map(
        circuit.change(admit(times)),
        (result) => result._tag === "Admitted" ? result.generation : result._tag
      )
      const late = Number(yield* admitted)
      yield* outcomeOf(Number(yield* admitted), "Failure")
      assert.strictEqual(yield* admitted, "Open")
      yield* TestClock.adjust("1 minute")
      const first = Number(yield* admitted)
      yield* TestClock.adjust("9 seconds")
      assert.isTrue(yield* circuit.change(renew(first, times)))
      yield* TestClock.adjust("9 seconds")
      assert.strictEqual(yield* admitted, "Probing")
      yield* TestClock.adjust("1 second")
      const second = Number(yield* admitted)
      assert.isFalse(yield* circuit.change(renew(first, times)))
      assert.isUndefined(yield* outcomeOf(first, "Failure"))
      assert.isUndefined(yield* outcomeOf(late, "Failure"))
      assert.deepStrictEqual(yield* outcomeOf(second, "Success"), { from: "HalfOpen", to: "Closed" })
    }))

  it("admits a call once a stored probe of version 0.2.0 has run out", () => {
    const state: Circuit = { is: "HalfOpen", generation: 5, openings: 1, openForMs: 2000, probeUntilMs: 10_000 }
    const present = { state, expiresMs: hour, nowMs: 0, revision: 9 }
    assert.strictEqual(admit(times)({ ...present, nowMs: 9999 }).result._tag, "Probing")
    assert.strictEqual(admit(times)({ ...present, nowMs: 10_000 }).result._tag, "Admitted")
  })

  it.effect("does not record a call that outlasts the circuit's state", () =>
    Effect.gen(function*() {
      const circuit = LocalStates.make<Circuit>()
      const admitted = Effect.map(
        circuit.change(admit(times)),
        (result) => "generation" in result ? result.generation : 0
      )
      const old = yield* admitted
      yield* TestClock.adjust("2 hours")
      assert.notStrictEqual(yield* admitted, old)
      const failure = {
        generation: old,
        outcome: "Failure",
        tripPolicy: CircuitBreaker.consecutive(1),
        openForMs: 1
      } as const
      assert.isUndefined(yield* circuit.change(record(failure, times)))
    }))
})
