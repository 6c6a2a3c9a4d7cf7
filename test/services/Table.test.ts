/** Tests the table alone. `TableMachines.test.ts` puts it into machines. */
import { assert, describe, expect, it } from "@effect/vitest"
import * as Equal from "effect/Equal"
import * as Hash from "effect/Hash"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { deepStrictEqual, notDeepStrictEqual } from "node:assert"
import { Freezer } from "../../src/services/machine/guards/FrozenState.ts"
import { tally } from "../../src/services/machine/sorted/SortedTree.ts"
import { closeAll } from "../../src/services/machine/table/RowStore.ts"
import { isTable } from "../../src/services/machine/table/TableVersion.ts"
import * as Table from "../../src/services/Table.ts"

const fruit = Table.fromIterable<string, number>([["fig", 3], ["apple", 1], ["pear", 2]])
const numbers = (count: number) => Table.fromIterable(Array.from({ length: count }, (_, i) => [i, i] as const))

describe("a Table", () => {
  // Handlers see this order. If it changes, two releases compute different states from one log.
  it("puts a new row last, keeps a replaced one in place, and moves the last into a gap", () => {
    const table = fruit.pipe(Table.set("kiwi", 4), Table.set("apple", 5), Table.remove("fig"))
    assert.deepStrictEqual(Table.toEntries(table), [["kiwi", 4], ["apple", 5], ["pear", 2]])
  })

  it("tells keys of different types apart, and takes -0 as 0", () => {
    const table = Table.fromIterable<Table.Key, null>([1, "1", 1n, true, "true", 0.5, -0, 0].map((key) => [key, null]))
    deepStrictEqual([...Table.keys(table)], [1, "1", 1n, true, "true", 0.5, 0])
  })

  it.each([[NaN], [null], [undefined], [{}], [[1]], [new Date(0)]])("refuses the key %o", (given) => {
    const key = given as string
    for (const use of [Table.get(key), Table.has(key), Table.set(key, 1), Table.remove(key)]) {
      assert.throws(() => use(fruit), TypeError, "a key of a Table must be")
    }
    assert.throws(() => Table.make([key, 1]), TypeError, "a key of a Table must be")
  })

  it("reads rows as a HashMap does", () => {
    assert.deepStrictEqual([Table.get(fruit, "fig"), Table.get(fruit, "kiwi")], [Option.some(3), Option.none()])
    assert.deepStrictEqual(Table.get(Table.make(["a", undefined]), "a"), Option.some(undefined))
    assert.strictEqual(Table.getUnsafe(fruit, "pear"), 2)
    assert.throws(() => Table.getUnsafe(fruit, "kiwi"), "found no row")
    assert.deepStrictEqual([Table.isEmpty(fruit), Table.isEmpty(Table.empty())], [false, true])
    assert.deepStrictEqual([Table.isTable(fruit), Table.isTable(new Map())], [true, false])
    assert.deepStrictEqual(Table.toValues(fruit), [3, 1, 2])
    assert.strictEqual(Table.reduce(fruit, "", (text, price, name) => text + name + price), "fig3apple1pear2")
    assert.deepStrictEqual(Table.findFirst(numbers(3000), (n, key) => n + key > 4000), Option.some([2001, 2001]))
    assert.deepStrictEqual([2, 3].map((min) => Table.some(fruit, (price) => price > min)), [true, false])
    assert.deepStrictEqual([0, 1].map((min) => Table.every(fruit, (price) => price > min)), [true, false])
  })

  it("changes rows as a HashMap does", () => {
    const rowsOf = (change: (table: typeof fruit) => Table.Table<string, unknown>) => [...change(fruit)].join(" ")
    assert.strictEqual(rowsOf(Table.modify("fig", (price) => price + 1)), "fig,4 apple,1 pear,2")
    assert.strictEqual(rowsOf(Table.modifyAt("kiwi", Option.orElseSome(() => 7))), "fig,3 apple,1 pear,2 kiwi,7")
    assert.strictEqual(rowsOf(Table.modifyAt("pear", () => Option.none<number>())), "fig,3 apple,1")
    assert.strictEqual(rowsOf(Table.union(Table.make(["kiwi", 7], ["fig", 0]))), "fig,0 apple,1 pear,2 kiwi,7")
    assert.strictEqual(rowsOf((table) => Table.removeMany(table, Table.keys(table))), "")
    assert.strictEqual(rowsOf(Table.map((price, name) => name[0] + String(price))), "fig,f3 apple,a1 pear,p2")
    assert.strictEqual(rowsOf(Table.filter((price) => price > 1)), "fig,3 pear,2")
    assert.strictEqual(rowsOf(Table.filterMap((n) => n < 3 ? Result.succeed(-n) : Result.failVoid)), "apple,-1 pear,-2")
    assert.strictEqual(Table.remove(fruit, "kiwi"), fruit)
    assert.strictEqual(Table.modify(fruit, "kiwi", () => 0), fruit)
  })

  it("is compared by its rows, in any order, also after later writes", () => {
    const first = Table.set(fruit, "fig", 4)
    const same = Table.fromIterable([...first].toReversed())
    const hash = Hash.hash(first)
    const other = Table.set(first, "fig", 5)
    assert.deepStrictEqual([Equal.equals(first, same), Equal.equals(first, other)], [true, false])
    assert.strictEqual(Hash.hash(same), hash)
    const isSame = Schema.toEquivalence(Table.schema(Schema.String, Schema.Int))
    assert.deepStrictEqual([isSame(first, same), isSame(first, other)], [true, false])
    deepStrictEqual(first, same)
    notDeepStrictEqual(first, other)
    expect(first).not.toEqual(other)
    assert.strictEqual(JSON.stringify(Table.make(["a", 1])), `{"_id":"Table","values":[["a",1]]}`)
  })

  it("can be frozen deeply, as a handler's test may do, and keeps its rows", () => {
    const freeze = (value: unknown): void => {
      if (typeof value === "object" && value !== null) Object.values(Object.freeze(value)).forEach(freeze)
    }
    const frozen = Table.set(fruit, "fig", 4)
    freeze({ frozen })
    const next = Table.set(frozen, "fig", 3)
    deepStrictEqual(next, fruit)
    notDeepStrictEqual(frozen, next)
    deepStrictEqual(frozen, Table.set(fruit, "fig", 4))
  })

  it("has a schema that checks its rows, and refuses a transformed key", () => {
    const is = Schema.is(Table.schema(Schema.String, Schema.Int))
    assert.deepStrictEqual([fruit, Table.set(fruit, "fig", 0.5), new Map(fruit)].map(is), [true, false, false])
    assert.throws(() => Table.schema(Schema.Trim, Schema.Int), TypeError, "has a transformation")
  })

  it("counts the rows that it gains and loses, from which a server estimates its growth", () => {
    const changes: ReadonlyArray<(table: typeof fruit) => unknown> = [
      Table.set("kiwi", 1),
      Table.set("fig", 1),
      Table.remove("fig"),
      Table.filter((price) => price > 2),
      () => numbers(5)
    ]
    const counted = changes.map((change) => {
      const { entries } = tally
      change(fruit)
      return tally.entries - entries
    })
    assert.deepStrictEqual(counted, [1, 0, -1, -2, 5])
  })

  it("finds its keys while its index grows and shrinks, also in the tables from before that", () => {
    const old = numbers(3000)
    const grown = Table.setMany(old, Array.from({ length: 20_000 }, (_, i) => [-1 - i, i] as const))
    const shrunk = Table.removeMany(grown, Table.keys(old))
    const few = Table.removeMany(shrunk, Table.keys(Table.filter(shrunk, (i) => i >= 300)))
    const ranges = [[old, 0, 2999], [grown, -20_000, 2999], [shrunk, -20_000, -1], [few, -300, -1]] as const
    for (const [table, min, max] of ranges) {
      assert.isTrue(Table.every(grown, (_, key) => Table.has(table, key) === (key >= min && key <= max)))
    }
  })
})

type Row = { readonly tags: ReadonlyArray<number> }

interface Version {
  readonly table: Table.Table<number, Row>
  readonly rows: ReadonlyArray<readonly [number, Row]>
}

/** Makes `count` random writes to a table, and to a copy of its list of rows. */
const written = (from: Version, count: number, keys: number, below: (bound: number) => number): Version => {
  const rows = [...from.rows]
  let { table } = from
  for (let i = 0; i < count; i++) {
    const key = below(keys)
    const at = rows.findIndex(([id]) => id === key)
    assert.strictEqual(Option.getOrUndefined(Table.get(table, key)), rows[at]?.[1])
    if (below(3) === 0) {
      table = Table.remove(table, key)
      if (at >= 0) rows[at] = rows.at(-1) ?? assert.fail()
      if (at >= 0) rows.pop()
    } else {
      const row = { tags: [i] }
      table = Table.set(table, key, row)
      rows[at < 0 ? rows.length : at] = [key, row]
    }
  }
  return { table, rows }
}

const assertRows = (found: ReadonlyArray<readonly [number, Row]>, { rows }: Version): void => {
  assert.strictEqual(found.length, rows.length)
  assert.isTrue(found.every(([key, row], i) => key === rows[i]?.[0] && row === rows[i][1]))
}

describe("tables that share their rows", () => {
  it.each([[1, 2], [5, 3]])(
    "show the freezer each of %i rows once after %i writes, with its first value",
    (rows, n) => {
      const keys = [...Array(rows).keys()]
      const before = Table.set(numbers(10), 0, 0)
      let after = before
      for (let i = 0; i < n; i++) for (const key of keys) after = Table.modify(after, key, (value) => value + 100)
      const visits: Array<unknown> = []
      assert.isTrue(isTable(after) && after.forNew(before, (value, old) => visits.push([value, old])))
      assert.deepStrictEqual(visits, keys.map((key) => [key + 100 * n, key]))
    }
  )

  it.each([[1, 5], [2, 40], [3, 700], [4, 2500]])(
    "keep their own rows and order, and the freezer finds each new row (seed %i, %i keys)",
    (seed, keys) => {
      let random = seed
      const below = (bound: number): number => (random = random * 48_271 % 0x7fff_ffff) % bound
      const freezer = new Freezer()
      let state = written({ table: Table.empty(), rows: [] }, 2 * keys, keys, below)
      freezer.freeze(state.table, undefined)
      const kept = Array<Version>(8).fill(state)
      let reading = { version: state, first: [] as Version["rows"], rest: Table.entries(state.table) }
      for (let step = 0; step < 1000; step++) {
        const old = kept[below(kept.length)] ?? assert.fail()
        const next = written(below(20) === 0 ? old : state, below(15) === 0 ? below(150) : below(4), keys, below)
        for (const key of [below(keys), below(keys), below(keys)]) {
          const row = old.rows.find(([id]) => id === key)?.[1]
          assert.strictEqual(Option.getOrUndefined(Table.get(old.table, key)), row)
        }
        if (below(5) === 0) assertRows([...old.table], old)
        if (below(50) === 0) closeAll()
        if (below(3) === 0) kept[below(kept.length)] = next
        if (below(30) === 0) {
          assertRows([...reading.first, ...reading.rest], reading.version)
          const rest = Table.entries(next.table)
          reading = { version: next, first: next.rows.slice(0, 1).map(() => rest.next().value ?? assert.fail()), rest }
        }
        // Drop some tables, as a failed command does.
        if (below(4) === 0) continue
        freezer.freeze(next.table, state.table)
        assert.isTrue(next.rows.every(([, row]) => Object.isFrozen(row.tags)))
        state = next
      }
      for (const version of [state, ...kept]) assertRows([...version.table], version)
    }
  )
})
