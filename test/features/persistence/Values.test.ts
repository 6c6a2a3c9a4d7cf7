/**
 * Effect's `KeyValueStore` on the replicated store. The tests of the contract run on Effect's own
 * store in memory too, so that both behave alike.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as KeyValueStore from "effect/persistence/KeyValueStore"
import * as Schema from "effect/Schema"
import * as Persistence from "../../../src/features/persistence/Persistence.ts"
import type * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { on, start } from "../expiring-state/storeCluster.ts"

const { whileTimePasses } = TestCluster

const titan = Effect.gen(function*() {
  const { store } = yield* start(1)
  return on(store, Persistence.layerKeyValueStore())
})

const bytes = (...all: ReadonlyArray<number>) => Uint8Array.from(all)

for (const [name, layer] of Object.entries({ titan, memory: Effect.succeed(KeyValueStore.layerMemory) })) {
  const test = <E>(
    title: string,
    check: (values: KeyValueStore.KeyValueStore) => Effect.Effect<void, E>
  ) =>
    it.effect(title, () =>
      Effect.gen(function*() {
        const values = Context.get(yield* Layer.build(yield* layer), KeyValueStore.KeyValueStore)
        yield* whileTimePasses(check(values))
      }))

  describe(`KeyValueStore (${name})`, () => {
    test("returns text as text and as UTF-8, even if it looks like Base64", (values) =>
      Effect.gen(function*() {
        for (const text of ["", "hello", "aGVsbG8=", "é😀", "\u0000zero", "\u0001one", "\u0002", "\ufeffmark"]) {
          yield* values.set("text", text)
          assert.strictEqual(yield* values.get("text"), text)
          assert.deepStrictEqual(yield* values.getUint8Array("text"), new TextEncoder().encode(text))
          assert.isTrue(yield* values.has("text"))
        }
      }))

    test("returns binary values as bytes and as Base64", (values) =>
      Effect.gen(function*() {
        for (const value of [bytes(), bytes(0), bytes(1, 2, 3), bytes(255, 254, 0), bytes(104, 105)]) {
          yield* values.set("binary", value)
          assert.deepStrictEqual(yield* values.getUint8Array("binary"), value)
          assert.strictEqual(yield* values.get("binary"), Buffer.from(value).toString("base64"))
        }
      }))

    test("keeps text that is not valid Unicode", (values) =>
      Effect.gen(function*() {
        yield* values.set("half", "a\ud800b")
        assert.strictEqual(yield* values.get("half"), "a\ud800b")
        assert.deepStrictEqual(yield* values.getUint8Array("half"), new TextEncoder().encode("a\ud800b"))
      }))

    test("returns undefined for missing keys, and removes them without an error", (values) =>
      Effect.gen(function*() {
        assert.isUndefined(yield* values.get("none"))
        assert.isUndefined(yield* values.getUint8Array("none"))
        assert.isFalse(yield* values.has("none"))
        assert.isUndefined(yield* values.modify("none", () => "x"))
        assert.isUndefined(yield* values.modifyUint8Array("none", () => bytes(1)))
        yield* values.remove("none")
        yield* values.set("some", "1")
        yield* values.remove("some")
        assert.isUndefined(yield* values.get("some"))
        assert.isTrue(yield* values.isEmpty)
      }))

    test("lists, counts and clears all keys, or those with a prefix", (values) =>
      Effect.gen(function*() {
        const keys = ["", "a", "a/1", "a/2", "b", "a%2F3", "ä", "*"]
        for (const key of keys) yield* values.set(key, key)
        assert.deepStrictEqual((yield* values.keys).toSorted(), keys.toSorted())
        assert.strictEqual(yield* values.size, keys.length)
        assert.isFalse(yield* values.isEmpty)
        yield* values.clearPrefix("a/")
        assert.deepStrictEqual((yield* values.keys).toSorted(), ["", "a", "b", "a%2F3", "ä", "*"].toSorted())
        yield* values.clearPrefix("")
        assert.deepStrictEqual(yield* values.keys, [])
        yield* values.set("a", "1")
        yield* values.clear
        assert.strictEqual(yield* values.size, 0)
        assert.isTrue(yield* values.isEmpty)
      }))

    test("separates views with a prefix, and stores values of a schema", (values) =>
      Effect.gen(function*() {
        const users = KeyValueStore.toSchemaStore(
          KeyValueStore.prefix(values, "users/"),
          Schema.Struct({ age: Schema.Int })
        )
        yield* values.set("other", "1")
        yield* users.set("ada", { age: 36 })
        yield* users.modify("ada", ({ age }) => ({ age: age + 1 }))
        assert.deepStrictEqual(yield* Effect.flatMap(users.get("ada"), Effect.fromOption), { age: 37 })
        assert.deepStrictEqual(yield* users.keys, ["ada"])
        yield* users.clear
        assert.deepStrictEqual(yield* values.keys, ["other"])
      }))

    test("modifies text and bytes, and returns the new value", (values) =>
      Effect.gen(function*() {
        yield* values.set("text", "a")
        assert.strictEqual(yield* values.modify("text", (text) => `${text}b`), "ab")
        assert.strictEqual(yield* values.get("text"), "ab")
        yield* values.set("binary", bytes(1, 2))
        const changed = yield* values.modifyUint8Array("binary", (value) => {
          value[0] = 9
          return value
        })
        assert.deepStrictEqual(changed, bytes(9, 2))
        assert.deepStrictEqual(yield* values.getUint8Array("binary"), bytes(9, 2))
      }))
  })
}

const program = (store: KeyValueClient.Service, prefix?: string) =>
  Effect.map(
    Layer.build(Layer.fresh(on(store, Persistence.layerKeyValueStore({ prefix })))),
    Context.get(KeyValueStore.KeyValueStore)
  )

describe("layerKeyValueStore", () => {
  it.effect("loses no change when several programs modify the same key at once", () =>
    Effect.gen(function*() {
      const { store } = yield* start(3)
      const programs = [yield* program(store), yield* program(store), yield* program(store)] as const
      yield* whileTimePasses(programs[0].set("count", "0"))
      const increments = programs.flatMap((values) =>
        Array.from({ length: 20 }, () => values.modify("count", (count) => String(Number(count) + 1)))
      )
      const results = yield* whileTimePasses(Effect.all(increments, { concurrency: "unbounded" }))
      assert.deepStrictEqual(results.map(Number).toSorted((a, b) => a - b), Array.from({ length: 60 }, (_, i) => i + 1))
      assert.strictEqual(yield* whileTimePasses(programs[1].get("count")), "60")
    }))

  it.effect("fails only the call whose function throws or returns no value", () =>
    Effect.gen(function*() {
      const { store } = yield* start(3)
      const values = yield* program(store)
      yield* whileTimePasses(values.set("text", "a"))
      const calls = [
        (text: string) => `${text}b`,
        () => 1 as never,
        () => {
          throw new Error("no")
        },
        (text: string) => `${text}c`
      ].map((f) => Effect.exit(values.modify("text", f)))
      const exits = yield* whileTimePasses(Effect.all(calls, { concurrency: "unbounded" }))
      assert.deepStrictEqual(exits.map(Exit.isSuccess), [true, false, false, true])
      assert.strictEqual(yield* whileTimePasses(values.get("text")), "abc")
    }))

  it.effect("separates programs with different prefixes, even if one begins like the other", () =>
    Effect.gen(function*() {
      const { store } = yield* start(3)
      const app = yield* program(store, "app")
      const other = yield* program(store, "app/2")
      yield* whileTimePasses(Effect.andThen(app.set("a", "1"), other.set("a", "2")))
      yield* whileTimePasses(app.clear)
      assert.strictEqual(yield* whileTimePasses(other.get("a")), "2")
    }))

  it.effect("says why the store refuses a key or a value", () =>
    Effect.gen(function*() {
      const { store } = yield* start(3)
      const values = yield* program(store)
      const failure = <A>(call: Effect.Effect<A, KeyValueStore.KeyValueStoreError>) =>
        Effect.map(whileTimePasses(Effect.flip(call)), ({ cause, key, message, method }) => {
          assert.propertyVal(cause, "_tag", "Malformed")
          return [method, key?.length, message] as const
        })
      const long = "k".repeat(4096)
      assert.deepStrictEqual(yield* failure(values.set(long, "1")), [
        "set",
        4096,
        `set of "${
          "k".repeat(60)
        }…" failed: not applied: a key has at most 4096 bytes of UTF-8, including the prefix _titan/values/default/`
      ])
      assert.include((yield* failure(values.get("\ud800")))[2], "a key must be valid Unicode")
      assert.include((yield* failure(values.set("a", new Uint8Array(9 << 20))))[2], "a value has at most 8388608 bytes")
      assert.include((yield* failure(values.set("a", 1 as never)))[2], "value must be a string or a Uint8Array")
    }))

  it.effect("reports the store's error as the cause when no server answers", () =>
    Effect.gen(function*() {
      const { cluster, store } = yield* start(3)
      const values = yield* program(store)
      for (const id of cluster.ids) yield* cluster.crash(id)
      for (const call of [values.get("a"), values.size, values.modify("a", (text) => text), values.clear]) {
        const error = yield* whileTimePasses(Effect.flip(call))
        assert.strictEqual(error._tag, "KeyValueStoreError")
        assert.include(error.message, "not applied")
        assert.propertyVal(error.cause, "outcome", "not-applied")
      }
    }))
})
