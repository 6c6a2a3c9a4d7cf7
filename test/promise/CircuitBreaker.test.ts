/**
 * Circuit breakers of programs without Effect.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as CircuitBreakerPromises from "../../src/promise/CircuitBreaker.ts"
import { start } from "../features/expiring-state/storeCluster.ts"
import { program, settled } from "./promisePrograms.ts"

const down = new Error("down")
const timedOut = new DOMException("too slow", "TimeoutError")
const makeController = (): AbortController => new AbortController()
const fail = (): Promise<string> => Promise.reject(down)

describe("titan.circuitBreaker", () => {
  it.effect("refuses calls of all programs after failures, until one succeeds again", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const options = { failures: 2, openDuration: "30 seconds" } as const
      const one = CircuitBreakerPromises.make(yield* program(store))("payments", options)
      const other = CircuitBreakerPromises.make(yield* program(store))("payments", options)
      assert.strictEqual(yield* settled(() => one.execute(fail)), down as never)
      assert.strictEqual(yield* settled(() => other.execute(fail)), down as never)
      const refused: unknown = yield* settled(() => one.execute(() => "paid"))
      assert.instanceOf(refused, CircuitBreakerPromises.CircuitOpen)
      assert.match(String(refused), /"payments" is open because calls have failed; try again in 30 s/)
      assert.strictEqual(yield* settled(() => other.state()), "open")
      yield* TestClock.adjust("30 seconds")
      const results = yield* settled(() =>
        other.execute(() => one.execute(() => "paid").catch((error: unknown) => [String(error), "paid"]))
      )
      assert.match(results[0] ?? "", /waits for the result of another call/)
      assert.strictEqual(yield* settled(() => one.execute(async () => "paid")), "paid")
      assert.strictEqual(yield* settled(() => one.state()), "closed")
    }))

  it.effect("lets another call try while a trial hangs, and closes after the success of a slow one", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const options = { failures: 1, openDuration: "15 seconds" } as const
      const one = CircuitBreakerPromises.make(yield* program(store))("payments", options)
      const other = CircuitBreakerPromises.make(yield* program(store))("payments", options)
      /** Returns a function that lets the call succeed, or the refusal. */
      const trial = (breaker: CircuitBreakerPromises.CircuitBreaker) =>
        settled(() =>
          new Promise<() => Promise<unknown>>((begun, refused) => {
            const call: Promise<unknown> = breaker
              .execute(() =>
                new Promise<void>((succeed) =>
                  begun(() => {
                    succeed()
                    return call
                  })
                )
              )
              .catch(refused)
          })
        )
      yield* settled(() => one.execute(fail))
      yield* TestClock.adjust("15 seconds")
      const succeed = yield* trial(one)
      yield* TestClock.adjust("13 seconds")
      assert.instanceOf(yield* trial(other), CircuitBreakerPromises.CircuitOpen)
      yield* TestClock.adjust("2 seconds")
      assert.isFunction(yield* trial(other))
      assert.instanceOf(yield* trial(other), CircuitBreakerPromises.CircuitOpen)
      yield* settled(succeed)
      assert.strictEqual(yield* settled(() => other.state()), "closed")
    }))

  it.effect("stays open no longer than the openDuration of a new deployment", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const circuitBreaker = CircuitBreakerPromises.make(yield* program(store))
      yield* settled(() => circuitBreaker("payments", { failures: 1, openDuration: "1 hour" }).execute(fail))
      const deployed = circuitBreaker("payments", { openDuration: "5 seconds" })
      assert.match(String(yield* settled(() => deployed.execute(() => "paid"))), /try again in 5 s/)
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(yield* settled(() => deployed.execute(() => "paid")), "paid")
    }))

  it.effect("counts only the errors that isFailure accepts, and can count a share of the calls", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const circuitBreaker = CircuitBreakerPromises.make(yield* program(store))
      const users = circuitBreaker("users", { failures: 1, isFailure: (error) => error !== down })
      yield* settled(() => users.execute(fail))
      assert.strictEqual(yield* settled(() => users.state()), "closed")
      yield* settled(() => users.execute((): Promise<string> => Promise.reject("other")))
      assert.strictEqual(yield* settled(() => users.state()), "open")
      const rated = circuitBreaker("rated", { failureRate: { threshold: 0.5, size: 2 } })
      yield* settled(() => rated.execute(fail))
      assert.strictEqual(yield* settled(() => rated.state()), "closed")
      yield* settled(() => rated.execute(() => 1))
      assert.strictEqual(yield* settled(() => rated.state()), "open")
    }))

  it.effect("aborts the signal of the work, which is no failure", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const slow = CircuitBreakerPromises.make(yield* program(store))("slow", { failures: 1 })
      const ended = yield* settled(() => {
        const abort = new AbortController()
        const work = (signal: AbortSignal) =>
          new Promise((_, reject) => {
            signal.addEventListener("abort", () => reject(down))
            abort.abort("enough")
          })
        return slow.execute(work, { signal: abort.signal })
      })
      assert.strictEqual(ended, "enough")
      assert.strictEqual(yield* settled(() => slow.state()), "closed")
    }))

  it.effect("counts a call that reaches the time limit of its signal as a failure", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const circuitBreaker = CircuitBreakerPromises.make(yield* program(store))
      /** Returns the error of the call, and the reason that its work has seen. */
      const hang = (breaker: CircuitBreakerPromises.CircuitBreaker) =>
        settled(async () => {
          const abort = new AbortController()
          let given: AbortSignal | undefined
          const work = (signal: AbortSignal) => {
            given = signal
            abort.abort(timedOut)
            return new Promise(() => {})
          }
          return [await breaker.execute(work, abort).catch((error: unknown) => error), given?.reason]
        })
      const slow = circuitBreaker("slow", { failures: 2 })
      assert.deepStrictEqual(yield* hang(slow), [timedOut, timedOut])
      assert.strictEqual(yield* settled(() => slow.state()), "closed")
      yield* hang(slow)
      assert.strictEqual(yield* settled(() => slow.state()), "open")
      const patient = circuitBreaker("patient", { failures: 1, isFailure: (error) => error !== timedOut })
      yield* hang(patient)
      assert.strictEqual(yield* settled(() => patient.state()), "closed")
    }))

  it.effect.each(["before", "after"])(
    "ends with its signal if the cluster stops answering %s the work",
    (moment) =>
      Effect.gen(function*() {
        const { store } = yield* start(1)
        let isSilent = moment === "before"
        let runs = 0
        const abort = makeController()
        const silence = Effect.andThen(Effect.sleep(100), Effect.callback<never>(() => abort.abort(timedOut)))
        const get = ((key: string) => isSilent ? silence : store.get(key)) as typeof store.get
        const txn = ((given: never) => isSilent ? silence : store.txn(given)) as typeof store.txn
        const breaker = CircuitBreakerPromises.make(yield* program({ ...store, get, txn }))("slow", { failures: 1 })
        const work = () => {
          isSilent = true
          return ++runs
        }
        assert.strictEqual<unknown>(yield* settled(() => breaker.execute(work, abort)), timedOut)
        assert.strictEqual(runs, moment === "before" ? 0 : 1)
        const other = CircuitBreakerPromises.make(yield* program(store))("slow")
        assert.strictEqual(yield* settled(() => other.state()), "closed")
      })
  )

  it.effect("refuses wrong options", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const circuitBreaker = CircuitBreakerPromises.make(yield* program(store))
      const wrong = (given: object) => () => circuitBreaker("payments", given)
      assert.throws(wrong({ timeout: 1 }), "a circuit breaker has no option \"timeout\"")
      assert.throws(wrong({ openDuration: "soon" }), "openDuration must be a duration")
      assert.throws(wrong({ failures: 0 }), "failures must be")
      assert.throws(wrong({ failures: 1, failureRate: { threshold: 1, size: 1 } }), "not both")
      const mistake = yield* settled(() => circuitBreaker("payments").execute("paid" as never))
      assert.include(String(mistake), "must be the function to run")
    }))
})
