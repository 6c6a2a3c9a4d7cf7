/**
 * Caches of programs without Effect.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as CachePromises from "../../src/promise/Cache.ts"
import { TooLarge } from "../../src/services/errors/RaftErrors.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { startProcess } from "../features/coordination/programs.ts"
import { start } from "../features/expiring-state/storeCluster.ts"
import { memoryGrowth } from "../heldMemory.ts"
import { program, settled } from "./promisePrograms.ts"

/** Lookups that end when the test answers them. */
const manualLookups = () => {
  const answers: Array<(value: string) => void> = []
  return {
    options: { lookup: () => new Promise<string>((answer) => answers.push(answer)), timeToLive: "1 hour" } as const,
    count: () => answers.length,
    begun: (count: number) =>
      TestCluster.whileTimePasses(Effect.repeat(Effect.sleep(10), { until: () => answers.length >= count })),
    answer: (index: number, value: string) => answers[index]?.(value)
  }
}

describe("titan.cache", () => {
  it.effect("looks a value up once for all programs, until it expires or is invalidated", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const lookups: Array<string> = []
      const options = {
        lookup: async (key: string) => ({ key, at: new Date(lookups.push(key)) }),
        timeToLive: "1 minute",
        inMemoryTTL: 0
      } as const
      const one = CachePromises.make(yield* program(store))("rates", options)
      const other = CachePromises.make(yield* program(store))("rates", options)
      const first = yield* settled(() => Promise.all([one.get("EUR"), one.get("EUR")]))
      assert.deepStrictEqual(yield* settled(() => other.get("EUR")), first[0])
      assert.deepStrictEqual(JSON.stringify(first), JSON.stringify([first[0], first[0]]))
      yield* settled(() => other.get("USD"))
      assert.deepStrictEqual(lookups, ["EUR", "USD"])
      yield* settled(() => other.invalidate("EUR"))
      yield* settled(() => one.get("EUR"))
      yield* TestClock.adjust("1 minute")
      yield* settled(() => one.get("EUR"))
      assert.deepStrictEqual(lookups, ["EUR", "USD", "EUR", "EUR"])
    }))

  it.effect("keeps a value in memory no longer because the wall clock is set back", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const { process } = yield* startProcess()
      const cache = CachePromises.make(yield* Effect.provideService(program(store), Clock.Clock, process.clock))
      let price = 1
      const reader = cache("prices", { lookup: () => price, timeToLive: "1 day", inMemoryTTL: "2 seconds" })
      process.setWallClock(3_600_000)
      yield* settled(() => reader.get("tea"))
      process.setWallClock(-3_600_000)
      price = 2
      yield* TestCluster.whileTimePasses(store.delete("_titan/caches/prices/tea"))
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* settled(() => reader.get("tea")), 2)
    }))

  it.effect("invalidates a value in every cache of the client that has the name", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const cache = CachePromises.make(yield* program(store))
      let price = 1
      const options = { lookup: () => price, timeToLive: "1 hour", inMemoryTTL: "1 hour" } as const
      const reader = cache("prices", options)
      const read = settled(() => Promise.all([reader.get("tea"), reader.get("milk")]))
      yield* read
      price = 2
      yield* TestCluster.whileTimePasses(store.delete("_titan/caches/prices/milk"))
      yield* settled(() => cache("prices", options).invalidate("tea"))
      yield* settled(() => cache("other", options).invalidate("milk"))
      assert.deepStrictEqual(yield* read, [2, 1])
    }))

  it.effect.each(["the same program", "another program", "version 0.2.0"])(
    "keeps no value that %s invalidates during its lookup",
    (invalidator) =>
      Effect.gen(function*() {
        const { store } = yield* start(1)
        const { answer, begun, options } = manualLookups()
        const one = CachePromises.make(yield* program(store))("prices", options)
        const other = CachePromises.make(yield* program(store))("prices", options)
        const early = one.get("tea")
        yield* begun(1)
        if (invalidator === "version 0.2.0") {
          yield* TestCluster.whileTimePasses(store.delete("_titan/caches/prices/tea"))
        } else yield* settled(() => (invalidator === "the same program" ? one : other).invalidate("tea"))
        const late = one.get("tea")
        answer(0, "old")
        yield* begun(2)
        answer(1, "new")
        assert.deepStrictEqual(yield* settled(() => Promise.all([early, late])), ["old", "new"])
        assert.deepStrictEqual(yield* settled(() => Promise.all([one.get("tea"), other.get("tea")])), ["new", "new"])
      })
  )

  it.effect("begins another lookup for callers that have waited for one that hangs", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const { answer, begun, count, options } = manualLookups()
      const prices = CachePromises.make(yield* program(store))("prices", options)
      void prices.get("tea")
      yield* begun(1)
      const others = Promise.all([prices.get("tea"), prices.get("tea")])
      yield* TestClock.adjust("9 seconds")
      assert.strictEqual(count(), 1)
      yield* begun(2)
      answer(1, "answer")
      assert.deepStrictEqual(yield* settled(() => others), ["answer", "answer"])
      assert.strictEqual(count(), 2)
    }))

  it.effect("finishes a lookup whose first caller gives up, and shares none whose last caller has", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const { answer, begun, count, options } = manualLookups()
      const prices = CachePromises.make(yield* program(store))("prices", { ...options, shareLookupFor: "1 hour" })
      const abortable = (key: string) => {
        const abort = new AbortController()
        return { abort, call: prices.get(key, { signal: abort.signal }).catch(String) }
      }
      const giveUp = Effect.fnUntraced(function*(key: string, meanwhile?: () => void) {
        const { abort, call } = abortable(key)
        yield* begun(count() + 1)
        meanwhile?.()
        yield* TestClock.adjust("1 second")
        abort.abort("enough")
        assert.strictEqual(yield* settled(() => call), "enough")
      })
      let patient = Promise.resolve("")
      yield* giveUp("tea", () => void (patient = prices.get("tea")))
      answer(0, "tea")
      assert.strictEqual(yield* settled(() => patient), "tea")
      yield* giveUp("milk")
      yield* giveUp("milk")
      answer(1, "milk")
      yield* settled(() => prices.get("tea"))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([yield* settled(() => prices.get("milk")), count()], ["milk", 3])
    }))

  it.effect("follows the shorter timeToLive of a new deployment, and shares entries with version 0.2.0", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const cache = CachePromises.make(yield* program(store))
      const daily = cache("prices", { lookup: () => "daily", timeToLive: "1 day" })
      const deployed = cache("prices", { lookup: () => "deployed", timeToLive: "5 seconds" })
      const entry = { _tag: "Success", value: "\"released\"" }
      yield* TestCluster.whileTimePasses(store.put("_titan/caches/prices/milk", JSON.stringify([entry, 86_400_000])))
      const both = (prices: typeof daily) => settled(() => Promise.all([prices.get("tea"), prices.get("milk")]))
      assert.deepStrictEqual(yield* both(daily), ["daily", "released"])
      assert.deepStrictEqual(yield* both(deployed), ["daily", "deployed"])
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(yield* both(deployed), ["deployed", "deployed"])
    }))

  it.effect("answers from memory for ten seconds, and not longer than a value lives", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const cache = CachePromises.make(yield* program(store))
      let lookups = 0
      const lookup = () => ++lookups
      const long = cache("long", { lookup, timeToLive: "1 hour" })
      assert.strictEqual(yield* settled(() => long.get("a")), 1)
      yield* store.deleteRange({ prefix: "" }).pipe(Effect.forkChild, Effect.andThen(TestClock.adjust("5 seconds")))
      assert.strictEqual(yield* settled(() => long.get("a")), 1)
      yield* TestClock.adjust("6 seconds")
      assert.strictEqual(yield* settled(() => long.get("a")), 2)
      const short = cache("short", { lookup, timeToLive: "2 seconds" })
      assert.strictEqual(yield* settled(() => short.get("a")), 3)
      yield* TestClock.adjust("3 seconds")
      assert.strictEqual(yield* settled(() => short.get("a")), 4)
    }))

  it.effect("remembers that there is no value, but no errors", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const down = new Error("down")
      let lookups = 0
      const users = CachePromises.make(yield* program(store))("users", {
        lookup: async (name) => {
          lookups++
          if (name === "ada") throw down
          return undefined
        },
        timeToLive: "1 hour"
      })
      assert.isUndefined(yield* settled(() => users.get("bob")))
      assert.isUndefined(yield* settled(() => users.get("bob")))
      assert.strictEqual(lookups, 1)
      assert.strictEqual(yield* settled(() => users.get("ada")), down as never)
      assert.strictEqual(yield* settled(() => users.get("ada")), down as never)
      assert.strictEqual(lookups, 3)
      yield* TestClock.adjust("1 second")
      const { items } = yield* TestCluster.whileTimePasses(store.range("_titan/caches/users/"))
      assert.deepStrictEqual(items.map(({ key }) => key), ["_titan/caches/users/bob"])
    }))

  it.effect("returns a value that is too large for the store", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const full = { ...store, txn: () => Effect.fail(new TooLarge({ sizeBytes: 2, limitBytes: 1 })) } as typeof store
      let lookups = 0
      const lookup = () => ++lookups
      const cache = CachePromises.make(yield* program(full))("images", { lookup, timeToLive: "1 hour" })
      assert.strictEqual(yield* settled(() => cache.get("a")), 1)
      assert.strictEqual(yield* settled(() => cache.get("a")), 1)
    }))

  it.effect("needs one lease for several caches", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const cache = CachePromises.make(yield* program(store))
      for (const name of ["a", "b", "c"]) {
        yield* settled(() => cache(name, { lookup: () => 1, timeToLive: "1 hour" }).get("key"))
      }
      assert.lengthOf(yield* TestCluster.whileTimePasses(store.leases.list), 1)
    }))

  it.effect("refuses wrong options and values", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const cache = CachePromises.make(yield* program(store))
      const options = { lookup: () => 1n, timeToLive: "1 hour" } as const
      const wrong = (given: object) => () => cache("rates", { ...options, ...given })
      assert.throws(wrong({ ttl: 1 }), "a cache has no option \"ttl\"")
      assert.throws(wrong({ timeToLive: "soon" }), "timeToLive must be a duration above 0")
      assert.throws(wrong({ lookup: undefined }), "lookup must be the function")
      assert.throws(wrong({ inMemoryTTL: "soon" }), "inMemoryTTL must be a duration")
      assert.include(String(yield* settled(() => cache("rates", options).get("a"))), "can't be written as JSON")
      assert.include(String(yield* settled(() => cache("rates", options).get(7 as never))), "key must be text")
    }))
})

describe("the memory of titan.cache", () => {
  it.effect("does not hold the texts that its keys were cut from", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const cache = CachePromises.make(yield* program(store))("sizes", { lookup: () => 1, timeToLive: "1 hour" })
      const get = (i: number) => settled(() => cache.get(`${i}`.padEnd(2e6, "x").slice(0, 20)))
      const growth = memoryGrowth()
      for (let i = 0; i < 20; i++) yield* get(i)
      assert.isBelow(growth().heap, 15e6)
      assert.strictEqual(yield* get(0), 1)
    }), { tags: "slow" })
})
