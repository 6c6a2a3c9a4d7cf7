import { assert, describe, it } from "@effect/vitest"
import * as Chunk from "effect/Chunk"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { Machine, SortedMap, StorageMemory, Table } from "../../../../src/index.ts"
import { Freezer } from "../../../../src/services/machine/guards/FrozenState.ts"
import * as SlicedWork from "../../../../src/services/scheduling/SlicedWork.ts"
import { inCluster } from "../../node/comparedCluster.ts"
import { serving } from "../../node/ledger.ts"

class Row extends Schema.Class<Row>("Row")({ inner: Schema.Any }) {}
class Box extends Data.Class<{ inner: unknown }> {}

const frozen = <A>(state: A): A => {
  SlicedWork.finish(Freezer.whole(state))
  return state
}

describe("freezing", () => {
  it.each<[string, (leaf: object) => unknown]>([
    ["an array", (leaf) => [1, [leaf]]],
    ["a shallowly frozen object", (leaf) => Object.freeze({ leaf })],
    ["a HashMap", (leaf) => HashMap.make(["a", leaf])],
    ["the key of a HashMap", (leaf) => HashMap.make([leaf, 1])],
    ["a HashSet", (leaf) => HashSet.make(leaf)],
    ["a SortedMap", (leaf) => SortedMap.fromIterable([[1, leaf]])],
    ["a Table", (leaf) => Table.make([1, leaf])],
    ["a Map and a Set", (leaf) => new Map([[1, new Set([leaf])]])],
    ["an Option and a Result", (leaf) => Option.some(Result.fail(leaf))],
    ["a Chunk", (leaf) => Chunk.append(Chunk.make(1, 2), leaf)],
    ["classes of Schema and Data", (inner) => new Box({ inner: new Row({ inner }) })]
  ])("reaches a value in %s", (_, around) => {
    const leaf = { n: 1 }
    frozen(around(leaf))
    assert.isFrozen(leaf)
  })

  it("marks a Map and a Set as frozen, so that Immer doesn't try to hide their methods again", () =>
    frozen([new Map(), new Set()]).forEach((one) => assert.isFrozen(one)))

  it("leaves the caches of other classes alone, and ends in a cycle", () => {
    const foreign = new (class {
      cache = {}
    })()
    const cycle: Record<string, unknown> = { foreign, map: new Map() }
    cycle.self = cycle
    frozen(cycle)
    assert.isNotFrozen(foreign.cache)
    assert.throws(() => (cycle.map as Map<number, number>).set(1, 1), "must not change a Map")
  })

  it.effect("finds every new row while large collections change", () =>
    Effect.gen(function*() {
      const freezer = new Freezer()
      let state = frozen({
        hashed: HashMap.empty<number, object>(),
        sorted: SortedMap.empty<number, object>(),
        list: [] as ReadonlyArray<object>
      })
      for (let i = 0; i < 3000; i++) {
        const key = yield* Random.nextIntBetween(0, 1500)
        const rows = [{ i }, { i }, { i }] as const
        const next = {
          hashed: HashMap.set(HashMap.remove(state.hashed, i), key, rows[0]),
          sorted: SortedMap.set(SortedMap.remove(state.sorted, i), key, rows[1]),
          list: state.list.slice(-100).toSpliced(key % 100, key % 3, rows[2])
        }
        freezer.freeze(next, state)
        assert.isTrue(rows.every(Object.isFrozen), `command ${i}`)
        state = next
      }
    }).pipe(Random.withSeed(1)))

  it.effect("visits only the new entries of a SortedMap, however many a command changes", () =>
    Effect.gen(function*() {
      const freezer = new Freezer()
      let visits = 0
      const inner = () => void visits++
      let map = SortedMap.empty<readonly [number, number], object>()
      // The tree gains levels, and loses them again.
      const steps = [[1, 0], [40, 0], [6000, 0], [300, 0], [300, 300], [1, 1], [5, 6500], [5, 140]] as const
      for (const [added, removed] of steps) {
        const previous = map
        const keys = yield* Random.shuffle(Array.from(map, ([key]) => key))
        for (const key of keys.slice(0, removed)) map = SortedMap.remove(map, key)
        for (let i = 0; i < added; i++) {
          const row = Object.defineProperty({}, "inner", { enumerable: true, get: inner })
          map = SortedMap.set(map, [yield* Random.nextIntBetween(0, 50), yield* Random.next], row)
        }
        visits = 0
        freezer.freeze(map, previous)
        assert.strictEqual(visits, added)
        assert.isTrue([...map].flat().every(Object.isFrozen))
      }
    }).pipe(Random.withSeed(1)))

  it("skips the old values of a HashMap, an array and a Map when their neighbours come and go", () => {
    let visits = 0
    const inner = () => void visits++
    const row = (): object => Object.defineProperty({}, "inner", { enumerable: true, get: inner })
    const visitsOf = (next: unknown, previous: unknown): number => {
      frozen(previous)
      visits = 0
      new Freezer().freeze(next, previous)
      return visits
    }
    const rows = Array.from({ length: 100 }, (_, i) => [`t${i}`, row()] as const)
    for (let size = 3; size < rows.length; size++) {
      const map = HashMap.fromIterable(rows.slice(0, size))
      assert.strictEqual(visitsOf(HashMap.set(map, "new", row()), map), 1)
      assert.strictEqual(visitsOf(HashMap.removeMany(map, ["t0", "t1", "t2"]), map), 0)
    }
    assert.isBelow(visitsOf(rows.slice(10), rows), 5)
    assert.isBelow(visitsOf(new Map(rows.slice(10)), new Map(rows)), 5)
  })

  it("freezes a large Table in slices", () => {
    const rows = Array.from({ length: 20_000 }, (_, i) => [i, { i }] as const)
    const frozenAfterEach = Array.from(
      Freezer.whole(Table.fromIterable(rows)),
      () => rows.filter(([, row]) => Object.isFrozen(row)).length
    )
    assert.isBelow(frozenAfterEach[0] ?? Infinity, 6000)
    assert.isTrue(rows.every(([, row]) => Object.isFrozen(row)))
  })

  it("doesn't change what the methods of a long array return", () => {
    const plain = Array.from({ length: 200 }, (_, i) => i)
    const uses = (list: Array<number>) => [
      [list.slice(), list.slice(-2), list.slice(5, -5), list.slice(9, 3), list.concat([1], 2), list.with(7, 0)],
      [list.toSpliced(1, 2, 9), list.filter((n) => n % 50 === 0), Object.keys(list), JSON.stringify(list)]
    ]
    assert.deepStrictEqual(uses(frozen([...plain])), uses(plain))
  })
})

const Bank = Machine.make("bank", {
  commands: [Rpc.make("Open"), Rpc.make("Take")],
  queries: [Rpc.make("Balance", { success: Schema.Int })]
})

const BankLive = Bank.implement({ state: Schema.Array(Schema.Struct({ cents: Schema.Int })), initial: [] })({
  Open: (all) => Result.succeed({ state: [...all, { cents: 100 }] }),
  Take: (all) => Result.succeed({ state: all.map((one) => Object.assign(one, { cents: -400 })) }),
  Balance: (all) => Result.succeed(all[0]?.cents ?? 0)
})

it.effect(
  "a handler that changes the state in place fails and changes nothing, also after a restart from a snapshot",
  inCluster({ size: 1 }, function*() {
    const storage = StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" }) })
    for (const isFirst of [true, false]) {
      yield* serving(storage, BankLive.layer, (client) =>
        Effect.gen(function*() {
          const bank = BankLive.on(client)
          if (isFirst) yield* bank.propose({ _tag: "Open" })
          const { message } = yield* Effect.flip(bank.propose({ _tag: "Take" }))
          assert.include(message, "must not change the state in place")
          assert.deepStrictEqual(yield* bank.read({ _tag: "Balance" }), { _tag: "Balance", value: 100 })
          yield* client.takeSnapshots
        }))
    }
  })
)
