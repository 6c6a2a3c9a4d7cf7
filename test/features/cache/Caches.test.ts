/**
 * Effect's `Persistence` on the replicated store. The tests of the contract run on Effect's own
 * store in memory too, so that both behave alike.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Persistable from "effect/persistence/Persistable"
import * as PersistedCache from "effect/persistence/PersistedCache"
import * as EffectPersistence from "effect/persistence/Persistence"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Persistence from "../../../src/features/persistence/Persistence.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { on, start } from "../expiring-state/storeCluster.ts"

const { whileTimePasses } = TestCluster

const titan = Effect.gen(function*() {
  const { store } = yield* start(1)
  return on(store, Persistence.layerBacking)
})

const seconds = Duration.seconds

for (const [name, layer] of Object.entries({ titan, memory: Effect.succeed(EffectPersistence.layerBackingMemory) })) {
  const test = <E>(
    title: string,
    check: (backing: EffectPersistence.BackingPersistence["Service"]) => Effect.Effect<void, E, never>
  ) =>
    it.effect(title, () =>
      Effect.gen(function*() {
        yield* check(Context.get(yield* Layer.build(yield* layer), EffectPersistence.BackingPersistence))
      }))

  describe(`BackingPersistence (${name})`, () => {
    test("returns one result for each key, in their order", (backing) =>
      Effect.gen(function*() {
        const store = yield* Effect.scoped(backing.make("users"))
        yield* whileTimePasses(store.setMany([
          ["a", { n: 1 }, undefined],
          ["b", { n: 2 }, seconds(60)],
          ["a", { n: 3 }, undefined]
        ]))
        assert.deepStrictEqual(yield* whileTimePasses(store.getMany(["c", "b", "a", "b"])), [
          undefined,
          { n: 2 },
          { n: 3 },
          { n: 2 }
        ])
        assert.deepStrictEqual(yield* whileTimePasses(store.get("b")), { n: 2 })
        assert.isUndefined(yield* whileTimePasses(store.get("c")))
        yield* whileTimePasses(store.remove("b"))
        yield* whileTimePasses(store.remove("c"))
        assert.deepStrictEqual(yield* whileTimePasses(store.getMany(["a", "b"])), [{ n: 3 }, undefined])
      }))

    test("forgets an entry when its time is over, and not a moment before", (backing) =>
      Effect.gen(function*() {
        const store = yield* Effect.scoped(backing.make("users"))
        for (const ttlMs of [1, 700, 10_000, 60_000]) {
          const startMs = yield* nowMs
          yield* whileTimePasses(store.set("a", { ttlMs }, Duration.millis(ttlMs)))
          const elapsedMs = (yield* nowMs) - startMs
          yield* TestClock.adjust(Math.max(0, ttlMs - elapsedMs - 50))
          const atMs = yield* nowMs
          const found = yield* whileTimePasses(store.get("a"))
          if (atMs + 40 < startMs + ttlMs) assert.deepStrictEqual(found, { ttlMs })
          yield* TestClock.adjust(100)
          assert.isUndefined(yield* whileTimePasses(store.get("a")))
          assert.deepStrictEqual(yield* whileTimePasses(store.getMany(["a"])), [undefined])
        }
      }))

    test("keeps an entry that is written again with a longer time, or without one", (backing) =>
      Effect.gen(function*() {
        const store = yield* Effect.scoped(backing.make("users"))
        for (const ttl of [seconds(1000), undefined, Duration.infinity]) {
          yield* whileTimePasses(store.set("a", { n: 1 }, seconds(10)))
          yield* whileTimePasses(store.set("a", { n: 2 }, ttl))
          yield* TestClock.adjust("20 seconds")
          assert.deepStrictEqual(yield* whileTimePasses(store.get("a")), { n: 2 })
        }
        yield* whileTimePasses(store.set("a", { n: 3 }, Duration.zero))
        assert.isUndefined(yield* whileTimePasses(store.get("a")))
      }))

    test("clears one store only, also if the name of another begins with its own", (backing) =>
      Effect.gen(function*() {
        const names = ["users", "users/2", "users%2F2", "user", ""]
        const stores = yield* Effect.scoped(Effect.forEach(names, backing.make))
        for (const [i, store] of stores.entries()) yield* whileTimePasses(store.set("2/a", { i }, undefined))
        yield* whileTimePasses(stores[0]?.clear ?? Effect.void)
        const left = yield* Effect.forEach(stores, (store) => whileTimePasses(store.get("2/a")))
        assert.deepStrictEqual(left, [undefined, { i: 1 }, { i: 2 }, { i: 3 }, { i: 4 }])
      }))
  })
}

const nowMs = Effect.clockWith((clock) => clock.currentTimeMillis)

class Square extends Persistable.Class<{ payload: { n: number } }>()("Square", {
  primaryKey: ({ n }) => String(n),
  success: Schema.Finite,
  error: Schema.String
}) {}

describe("Persistence.layer", () => {
  it.effect("stores successes and failures of requests for all programs, each for its own time", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const make = Effect.gen(function*() {
        const context = yield* Layer.build(Layer.fresh(on(store, Persistence.layer)))
        return yield* Context.get(context, EffectPersistence.Persistence).make({
          storeId: "squares",
          timeToLive: (exit) => Exit.isSuccess(exit) ? "1 hour" : "5 seconds"
        })
      })
      const one = yield* make
      const other = yield* make
      yield* whileTimePasses(one.setMany([
        [new Square({ n: 2 }), Exit.succeed(4)],
        [new Square({ n: 3 }), Exit.fail("no")]
      ]))
      const requests = [1, 2, 3].map((n) => new Square({ n }))
      const found = yield* whileTimePasses(other.getMany(requests))
      assert.deepStrictEqual(found, [undefined, Exit.succeed(4), Exit.fail("no")])
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(yield* whileTimePasses(other.getMany(requests)), [undefined, Exit.succeed(4), undefined])
    }))

  it.effect.each(["nothing", "remove", "clear", "set"] as const)(
    "stores the result of a lookup only if another program has changed nothing: %s",
    (change) =>
      Effect.gen(function*() {
        const { store } = yield* start(1)
        const options = { storeId: "squares", timeToLive: () => "1 hour" as const }
        const program = Layer.build(Layer.fresh(on(store, Persistence.layer)))
        const slow = ({ n }: Square) => Effect.delay(Effect.succeed(n * n), "2 seconds")
        const cache = yield* Effect.provide(PersistedCache.make(slow, options), yield* program)
        const other = yield* Context.get(yield* program, EffectPersistence.Persistence).make(options)
        const key = new Square({ n: 2 })
        const lookup = yield* Effect.forkChild(cache.get(key))
        yield* TestClock.adjust("1 second")
        const changes = {
          nothing: Effect.asVoid(other.get(key)),
          remove: other.remove(key),
          clear: other.clear,
          set: other.set(key, Exit.succeed(5))
        }
        yield* whileTimePasses(changes[change])
        assert.strictEqual(yield* whileTimePasses(Fiber.join(lookup)), 4)
        const expected = { nothing: Exit.succeed(4), remove: undefined, clear: undefined, set: Exit.succeed(5) }
        assert.deepStrictEqual(yield* whileTimePasses(other.get(key)), expected[change])
      })
  )

  it.effect("stores only those results of a batch whose keys no other program has changed", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const program = Effect.flatMap(
        Layer.build(Layer.fresh(on(store, Persistence.layer))),
        (context) => Context.get(context, EffectPersistence.Persistence).make({ storeId: "squares" })
      )
      const squares = yield* program
      const other = yield* program
      const keys = Array.from({ length: 100 }, (_, n) => new Square({ n }))
      const lookup = yield* Effect.forkChild(Effect.gen(function*() {
        yield* squares.getMany(keys)
        yield* Effect.sleep("2 seconds")
        yield* squares.setMany(keys.slice(0, 99).map((key) => [key, Exit.succeed(key.n ** 2)]))
      }))
      yield* TestClock.adjust("1 second")
      yield* whileTimePasses(other.remove(new Square({ n: 1 })))
      yield* whileTimePasses(other.set(new Square({ n: 2 }), Exit.succeed(5)))
      yield* whileTimePasses(Fiber.join(lookup))
      yield* TestClock.adjust("1 second")
      assert.lengthOf((yield* whileTimePasses(store.range("_titan/caches/"))).items, 98)
      assert.deepStrictEqual(
        yield* whileTimePasses(other.getMany(keys.slice(0, 4))),
        [Exit.succeed(0), undefined, Exit.succeed(5), Exit.succeed(9)]
      )
    }))

  it.effect("stores what a fiber sets after its own removal, and leaves no key after a miss", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const context = yield* Layer.build(on(store, Persistence.layer))
      const squares = yield* Context.get(context, EffectPersistence.Persistence).make({ storeId: "squares" })
      const one = new Square({ n: 1 })
      const two = new Square({ n: 2 })
      const three = new Square({ n: 3 })
      yield* whileTimePasses(Effect.all([
        squares.get(one),
        squares.get(two),
        squares.remove(two),
        squares.set(two, Exit.succeed(4)),
        squares.get(three)
      ]))
      yield* TestClock.adjust("1 second")
      const { items } = yield* whileTimePasses(store.range("_titan/caches/"))
      assert.deepStrictEqual(items.map(({ key }) => key), ["_titan/caches/squares/2"])
    }))

  it.effect("deletes expired entries from the store, with few leases and none too early", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const context = yield* Layer.build(on(store, Persistence.layerBacking))
      const cache = yield* Context.get(context, EffectPersistence.BackingPersistence).make("cache")
      const count = Effect.map(store.range("_titan/caches/", { countOnly: true }), ({ count }) => count)
      for (let i = 0; i < 60; i++) {
        yield* whileTimePasses(cache.set(`k${i}`, { i }, seconds(60)))
        yield* TestClock.adjust("500 millis")
      }
      assert.isAtMost((yield* whileTimePasses(store.leases.list)).length, 10)
      const startMs = yield* nowMs
      for (let i = 0; i < 12; i++) {
        const left = yield* whileTimePasses(cache.getMany(["k0", "k59"]))
        if ((yield* nowMs) < startMs + 59_000) assert.deepStrictEqual(left[1], { i: 59 })
        yield* TestClock.adjust("9 seconds")
      }
      assert.strictEqual(yield* whileTimePasses(count), 0)
      assert.deepStrictEqual(yield* whileTimePasses(store.leases.list), [])
    }))

  it.effect("writes an entry although somebody revoked the lease that it would join", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const context = yield* Layer.build(on(store, Persistence.layerBacking))
      const cache = yield* Context.get(context, EffectPersistence.BackingPersistence).make("cache")
      yield* whileTimePasses(cache.set("a", { n: 1 }, seconds(60)))
      for (const { id } of yield* whileTimePasses(store.leases.list)) yield* whileTimePasses(store.leases.revoke(id))
      yield* whileTimePasses(cache.set("b", { n: 2 }, seconds(60)))
      assert.deepStrictEqual(yield* whileTimePasses(cache.getMany(["a", "b"])), [undefined, { n: 2 }])
    }))

  it.effect("writes and reads more entries than fit into a transaction or an answer", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const context = yield* Layer.build(on(store, Persistence.layerBacking))
      const cache = yield* Context.get(context, EffectPersistence.BackingPersistence).make("cache")
      const text = "x".repeat(50_000)
      const keys = Array.from({ length: 140 }, (_, i) => `k${i}`)
      const entries = keys.map((key) => [key, { key, text }, seconds(60)] as const)
      yield* whileTimePasses(cache.setMany(entries as [typeof entries[0]]))
      const found = yield* whileTimePasses(cache.getMany(keys as [string]))
      assert.deepStrictEqual(found.map((value) => value !== undefined && "key" in value && value.key), keys)
    }))

  it.effect("fails with PersistenceError, and says why", () =>
    Effect.gen(function*() {
      const { cluster, store } = yield* start(1)
      const context = yield* Layer.build(on(store, Persistence.layerBacking))
      const cache = yield* Context.get(context, EffectPersistence.BackingPersistence).make("cache")
      const itself: Record<string, unknown> = {}
      itself["itself"] = itself
      const failure = <A>(call: Effect.Effect<A, EffectPersistence.PersistenceError>) =>
        Effect.map(whileTimePasses(Effect.flip(call)), ({ _tag, message }) => `${_tag} ${message}`)
      assert.include(yield* failure(cache.set("a", itself, undefined)), "a value can't be written as JSON")
      assert.include(yield* failure(cache.set("k".repeat(5000), {}, undefined)), "a key has at most 4096 bytes")
      yield* whileTimePasses(store.put("_titan/caches/cache/a", "{"))
      assert.include(yield* failure(cache.get("a")), "the entry \"a\" is damaged, so remove it")
      assert.deepStrictEqual(yield* whileTimePasses(cache.getMany(["a"])), [undefined])
      for (const id of cluster.ids) yield* cluster.crash(id)
      assert.include(
        yield* failure(cache.set("a", {}, seconds(1))),
        "PersistenceError set of \"a\" failed: not applied"
      )
      assert.include(yield* failure(cache.getMany(["a"])), "PersistenceError get of \"a\" failed: not applied")
    }))
})
