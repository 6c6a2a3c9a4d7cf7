import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { setImmediate } from "node:timers/promises"
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import type { Compare } from "../../../../src/layers/kv/full-path/Operations.ts"
import * as ByteKeys from "../../../../src/layers/kv/store/ByteKeys.ts"
import { shortQueryKeysMax } from "../../../../src/layers/kv/store/Visits.ts"
import { CurrentRead } from "../../../../src/services/machine/interface/Requests.ts"
import { all, bytes, get, itemsOf, make, one, put, range, remove, txn } from "./coordinated.ts"

const keys = 1000

const collectGarbage = (): void => {
  setFlagsFromString("--expose-gc")
  runInNewContext("gc")()
}

/** Conditions that cover more keys together than a command may. */
const everywhere: ReadonlyArray<Compare> = Array.from({ length: 101 }, () => ({
  keys: range("k", "l"),
  is: ">",
  to: { _tag: "Version", version: 0 }
}))

const start = Effect.fnUntraced(function*(level: number) {
  const store = make({ level })
  for (let i = 0; i < keys; i++) yield* store.run(put(`k${i}`, "v"))
  yield* store.run(put("a", "1"))
  return store
})

describe("a transaction with conditions on many keys", () => {
  it.effect("is executed at feature level 1, whose rules never change", () =>
    Effect.gen(function*() {
      const { local, run } = yield* start(1)
      const result = yield* run(txn(everywhere, [put("a", "2")]))
      assert.deepInclude(result, {
        _tag: "Done",
        result: { _tag: "Ran", succeeded: true, results: [{ _tag: "Wrote" }] }
      })
      assert.strictEqual(local.state.revision, keys + 2)
    }))

  it.effect("is refused from feature level 2 on, and changes nothing", () =>
    Effect.gen(function*() {
      const { local, read, run } = yield* start(2)
      const result = yield* run(txn([], [put("a", "2"), txn(everywhere, [])]))
      assert(result._tag === "Invalid")
      assert.match(result.message, /may cover at most 100000 keys: use smaller ranges/)
      assert.deepStrictEqual(itemsOf(yield* read(get(one("a")))), ["a=1"])
      assert.strictEqual(local.state.revision, keys + 1)
      const sorted = Array.from({ length: 101 }, () => get(all, { sortBy: "value", limit: 1 }))
      assert.strictEqual((yield* run(txn([], [put("a", "2"), ...sorted])))._tag, "Invalid")
    }))

  it.effect("may cover exactly 100,000 keys, in conditions or in gets, and not one more", () =>
    Effect.gen(function*() {
      const { run } = yield* start(2)
      const lastGet = get(range("k", "l"), { keysOnly: true })
      const verdicts = yield* Effect.forEach([
        txn(everywhere.slice(0, 100), [put("a", "2")]),
        txn(everywhere.slice(0, 100), [put("a", "3"), get(one("a"))]),
        txn(everywhere.slice(0, 99), [put("a", "4"), lastGet]),
        txn(everywhere.slice(0, 99), [put("a", "5"), get(one("a")), lastGet])
      ], run)
      assert.deepStrictEqual(verdicts.map(({ _tag }) => _tag), ["Done", "Invalid", "Done", "Invalid"])
    }))

  it.effect("is executed if one of the first keys decides", () =>
    Effect.gen(function*() {
      const { run } = yield* start(2)
      const isEmpty: Compare = { keys: range("k", "l"), is: "=", to: { _tag: "Version", version: 0 } }
      const checks = Array.from({ length: 60 }, () => txn([isEmpty], []))
      const result = yield* run(txn(everywhere.slice(0, 50), [put("a", "2"), ...checks]))
      assert(result._tag === "Done" && result.result._tag === "Ran")
      assert.deepInclude(result.result.results.at(-1), { _tag: "Ran", succeeded: false })
    }))

  it.effect("is executed if it covers few, or only deletes many", () =>
    Effect.gen(function*() {
      const { local, run } = yield* start(2)
      const pages = Array.from({ length: 100 }, () => get(all, { limit: 10 }))
      assert.strictEqual(
        (yield* run(txn(everywhere.slice(0, 90), [put("a", "2"), ...pages.slice(0, 30)])))._tag,
        "Done"
      )
      const deletions = Array.from({ length: 101 }, () => remove(all))
      assert.strictEqual((yield* run(txn([], deletions)))._tag, "Done")
      assert.strictEqual(local.state.keys.size, 0)
    }))

  it.effect("sees one state if it only reads, while commands are applied", () =>
    Effect.gen(function*() {
      const { read, run } = yield* start(2)
      const detached: Array<string> = []
      const detach = (copy: () => void) =>
        Effect.gen(function*() {
          yield* run(put("a", "2"))
          copy()
          yield* run(put("a", "3"))
          yield* run(remove(range("k", "l")))
          detached.push("a")
        })
      const answer = yield* Effect.provideService(
        read(txn(everywhere.slice(0, 90), [get(one("a")), get(all, { countOnly: true })])),
        CurrentRead,
        {
          arrivedMs: 0,
          isConfirmed: true,
          detach
        }
      )
      assert(answer._tag === "Done" && answer.result._tag === "Ran")
      assert.strictEqual(answer.revision, keys + 2)
      const [a, count] = answer.result.results
      assert(a?._tag === "Got" && count?._tag === "Got")
      assert.deepStrictEqual(a.items.map(({ value }) => value), [bytes("2")])
      assert.strictEqual(count.count, keys + 1)
      assert.deepStrictEqual(detached, ["a"])
    }))
})

/** Adds more keys than a short query may visit. They are not text. */
const addOthers = ({ local: { state } }: ReturnType<typeof make>, lease = 0): void => {
  for (let i = 0; i <= shortQueryKeysMax; i++) {
    const key = ByteKeys.ofBytes(Uint8Array.of(0xff, i >> 8, i & 0xff))
    const value = state.values.make(new Uint8Array(), { revision: 2, createRevision: 2, version: 1, lease })
    state.change(key, undefined, value, 2)
  }
}

/** Asks while `command` is applied between the beginning of the query and its copy of the state. */
const askDuring = <A, E>(query: Effect.Effect<A, E>, command: Effect.Effect<unknown>) =>
  Effect.provideService(query, CurrentRead, {
    arrivedMs: 0,
    isConfirmed: true,
    detach: (copy) => Effect.andThen(command, Effect.sync(copy))
  })

describe("a long query", () => {
  it.effect("is brief until it covers too many keys, and then reads a newer state", () =>
    Effect.gen(function*() {
      const { read, run } = yield* start(1)
      const copies: Array<boolean | undefined> = []
      const answer = yield* Effect.provideService(read(txn(everywhere, [get(one("a"))])), CurrentRead, {
        arrivedMs: 0,
        isConfirmed: true,
        detach: (copy, isBrief) =>
          Effect.gen(function*() {
            copies.push(isBrief)
            yield* run(put("a", `${copies.length}`))
            copy()
            yield* run(put("a", "later"))
          })
      })
      assert.deepStrictEqual(copies, [true, false])
      assert(answer._tag === "Done" && answer.result._tag === "Ran")
      const [a] = answer.result.results
      assert(a?._tag === "Got")
      assert.deepStrictEqual(a.items.map(({ value }) => value), [bytes("2")])
    }))

  it.effect("gives up its first copy before it waits for another one", () =>
    Effect.gen(function*() {
      const { local: { state }, read } = yield* start(1)
      const copies: Array<WeakRef<object>> = []
      const view = state.keys.view.bind(state.keys)
      Object.assign(state.keys, {
        view: () => {
          const copy = view()
          copies.push(new WeakRef(copy))
          return copy
        }
      })
      const kept: Array<boolean> = []
      yield* Effect.provideService(read(txn(everywhere, [])), CurrentRead, {
        arrivedMs: 0,
        isConfirmed: true,
        detach: (copy) =>
          Effect.gen(function*() {
            // A reference that was used in this turn of the event loop still counts.
            yield* Effect.promise(() => setImmediate())
            collectGarbage()
            kept.push(copies.some((each) => each.deref() !== undefined))
            copy()
          })
      })
      assert.deepStrictEqual([copies.length, kept], [2, [false, false]])
    }), { tags: "slow" })

  it.effect("for a lease finds none that has ended before its keys are read", () =>
    Effect.gen(function*() {
      const store = make()
      yield* store.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 7 })
      addOthers(store, 7)
      const revoked = store.execute({ _tag: "RevokeLease", lease: 7 })
      assert.deepStrictEqual(yield* askDuring(store.ask({ _tag: "Leases", lease: 7 }), revoked), {
        _tag: "LeaseNotFound",
        lease: 7
      })
    }))

  it.effect("for a list of text keys lets commands be applied while it passes many others", () =>
    Effect.gen(function*() {
      const store = make()
      yield* store.run(put("a", "1"))
      addOthers(store)
      const listed = store.old.read({ _tag: "List", prefix: "", limit: 9 })
      const answer = yield* askDuring(listed, store.run(put("b", "2")))
      assert(answer._tag === "Listed")
      assert.deepStrictEqual(answer.items.map(({ key }) => key), ["a", "b"])
      assert.isFalse(answer.more)
    }))
})
