/**
 * The coordination store through its client, on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const text = (value: Uint8Array | undefined): string => new TextDecoder().decode(value)
const { whileTimePasses } = TestCluster

const started = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
  yield* TestClock.adjust("2 seconds")
  return { cluster, store: KeyValueClient.make(cluster.client) }
})

describe("the coordination store", () => {
  it.effect("runs transactions on several keys, and reads ranges at earlier revisions", () =>
    Effect.gen(function*() {
      const { store } = yield* started
      const first = yield* whileTimePasses(store.put("a/1", "one"))
      const txn = Txn.if(Txn.revision("a/1").is(first.revision), Txn.isMissing("a/2"))
        .then(Txn.put("a/2", "two"), Txn.range({ prefix: "a/" }, { keysOnly: true }), Txn.delete("a/1"))
        .else(Txn.get("a/2"))
      const done = yield* whileTimePasses(store.txn(txn))
      assert.isTrue(done.succeeded)
      assert.deepStrictEqual(done.succeeded && done.results[1].items.map(({ key }) => key), ["a/1", "a/2"])
      const again = yield* whileTimePasses(store.txn(txn))
      assert.strictEqual(again.succeeded ? undefined : text(again.results[0]?.value), "two")
      const past = yield* whileTimePasses(store.range("a/", { revision: first.revision }))
      assert.deepStrictEqual(past.items.map(({ key, value }) => [key, text(value)]), [["a/1", "one"]])
      const old = yield* whileTimePasses(store.get("a/1", { revision: first.revision }))
      assert.strictEqual(text(Option.getOrThrow(old).value), "one")
    }))

  it.effect("refuses a transaction without operations", () =>
    Effect.gen(function*() {
      const { store } = yield* started
      const given: ReadonlyArray<unknown> = [Txn.if(Txn.exists("a")), [Txn.put("a", "1")], {}, undefined]
      for (const txn of given) {
        const error = yield* Effect.flip(store.txn(txn as Txn.Txn<[], []>))
        assert.strictEqual(error._tag, "Malformed")
        assert.include(error.message, "a transaction needs operations")
      }
    }))

  it.effect("delivers each change once over a failover", () =>
    Effect.gen(function*() {
      const { cluster, store } = yield* started
      const seen: Array<string> = []
      yield* Effect.forkScoped(
        Stream.runForEach(
          store.watch("k/"),
          (change) =>
            Effect.sync(() =>
              seen.push(change.type === "put" ? `${change.key}=${text(change.value)}` : `-${change.key}`)
            )
        )
      )
      yield* TestClock.adjust("1 second")
      for (let i = 0; i < 12; i++) {
        yield* whileTimePasses(store.put(`k/${i % 3}`, String(i)))
        yield* whileTimePasses(store.put("other", String(i)))
        const id = `n${i % 3 + 1}`
        yield* cluster.crash(id)
        yield* TestClock.adjust("3 seconds")
        yield* cluster.restart(id)
        yield* TestClock.adjust("1 second")
      }
      yield* whileTimePasses(store.deleteRange("k/"))
      yield* TestClock.adjust("5 seconds")
      const puts = Array.from({ length: 12 }, (_, i) => `k/${i % 3}=${i}`)
      assert.deepStrictEqual(seen, [...puts, "-k/0", "-k/1", "-k/2"])
    }))

  it.effect("deletes the keys of a lease when its holder stops renewing it", () =>
    Effect.gen(function*() {
      const { store } = yield* started
      const scope = yield* Scope.make()
      const lease = yield* whileTimePasses(Scope.provide(store.lease({ ttl: "10 seconds" }), scope))
      yield* whileTimePasses(store.put("worker", "w1", { lease }))
      yield* TestClock.adjust("60 seconds")
      assert.isTrue(Option.isSome(yield* whileTimePasses(store.get("worker"))))
      yield* whileTimePasses(Scope.close(scope, Exit.void))
      assert.isTrue(Option.isNone(yield* whileTimePasses(store.get("worker"))))

      const { id } = yield* whileTimePasses(store.leases.grant({ ttl: "10 seconds" }))
      yield* whileTimePasses(store.put("worker", "w2", { lease: id, ifRevision: 0 }))
      const late = yield* Effect.flip(whileTimePasses(store.put("worker", "w3", { lease: id, ifRevision: 0 })))
      assert.strictEqual(late._tag, "RevisionMismatch")
      yield* TestClock.adjust("12 seconds")
      assert.isTrue(Option.isNone(yield* whileTimePasses(store.get("worker"))))
      const gone = yield* Effect.flip(whileTimePasses(store.leases.keepAlive(id)))
      assert.strictEqual(gone._tag, "LeaseNotFound")
    }), { tags: "slow" })

  it.effect("reads, writes and watches values of a Schema type", () =>
    Effect.gen(function*() {
      const { store } = yield* started
      const users = store.schema(Schema.Struct({ name: Schema.String, age: Schema.Int }))
      const watch = yield* Effect.forkChild(Stream.runCollect(Stream.take(users.watch("user/"), 2)))
      yield* TestClock.adjust("1 second")
      yield* whileTimePasses(users.put("user/1", { name: "Ada", age: 36 }))
      yield* whileTimePasses(store.put("user/2", "{}"))
      const found = yield* whileTimePasses(users.get("user/1"))
      assert.deepStrictEqual(Option.getOrThrow(found).value, { name: "Ada", age: 36 })
      const invalid = yield* Effect.flip(whileTimePasses(users.get("user/2")))
      assert.strictEqual(invalid._tag, "InvalidValue")
      yield* whileTimePasses(store.put("quoted", Uint8Array.of(0x22, 0xff, 0x22)))
      const garbled = yield* Effect.flip(whileTimePasses(store.schema(Schema.String).get("quoted")))
      assert.strictEqual(garbled.message, "the value of \"quoted\" is not valid: it is not UTF-8")
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual((yield* Fiber.join(watch)).map(({ type }) => type), ["put", "invalid"])
    }))

  it.effect("scans a range that is larger than an answer, as it was at the beginning", () =>
    Effect.gen(function*() {
      const { store } = yield* started
      const keys = Array.from({ length: 13 }, (_, i) => `large/${String(i).padStart(2, "0")}`)
      for (const key of keys) yield* whileTimePasses(store.put(key, "x".repeat(1 << 20)))
      const first = yield* whileTimePasses(store.range("large/"))
      assert.deepStrictEqual([first.more, first.count], [true, 13])
      const scanned = store.scan("large/").pipe(
        Stream.tap(({ key }) => key === keys[0] ? store.deleteRange("large/") : Effect.void),
        Stream.map(({ key }) => key),
        Stream.runCollect
      )
      assert.deepStrictEqual(yield* whileTimePasses(scanned), keys)
      const none = yield* whileTimePasses(store.range("large/", { countOnly: true }))
      assert.strictEqual(none.count, 0)
    }), { tags: "slow" })

  it.effect("compacts history, and then says so to reads and watches", () =>
    Effect.gen(function*() {
      const { store } = yield* started
      const { revision } = yield* whileTimePasses(store.put("a", "1"))
      yield* whileTimePasses(store.put("a", "2"))
      const compacted = yield* whileTimePasses(store.compact())
      assert.deepStrictEqual(yield* whileTimePasses(store.compact()), compacted)
      const read = yield* Effect.flip(whileTimePasses(store.get("a", { revision })))
      const watch = yield* Effect.flip(whileTimePasses(Stream.runDrain(store.watch("a", { from: revision }))))
      assert.deepStrictEqual([read._tag, watch._tag], ["Compacted", "Compacted"])
      const described = yield* whileTimePasses(store.describe)
      assert.deepInclude(described, { keys: 1, leases: 0 })
    }))

  it.effect("says what is wrong with a transaction", () =>
    Effect.gen(function*() {
      const { store } = yield* started
      const conditions: object = Txn.if(Txn.exists("a"))
      const incomplete = yield* Effect.flip(store.txn(conditions as Txn.Txn<unknown, unknown>))
      assert.match(incomplete.message, /^not applied: a transaction needs operations, such as /)
      const attach = Txn.all(Txn.attach(Uint8Array.of(255), undefined))
      const missing = yield* Effect.flip(whileTimePasses(store.txn(attach)))
      assert.match(missing.message, /^not applied: the key "\/w==" does not exist/)
    }))
})
