/** Tests the map alone. `SortedMapMachines.test.ts` puts it into machines. */
import { assert, describe, expect, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Equal from "effect/Equal"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import { deepStrictEqual, notDeepStrictEqual } from "node:assert"
import * as SortedMap from "../../src/services/SortedMap.ts"

type Key = SortedMap.Key

const mapOf = <K extends Key>(keys: ReadonlyArray<K>) => SortedMap.fromIterable(keys.map((key) => [key, null] as const))
const keysOf = <K>(entries: Iterable<readonly [K, unknown]>): Array<K> => Array.from(entries, ([key]) => key)

describe("the order of keys", () => {
  // Handlers see this order. If it changes, two releases compute different states from one log.
  const order: ReadonlyArray<Key> = [
    [false, true],
    [-Infinity, -1, 0, 5e-324, 9, 10, Infinity],
    [-(2n ** 70n), 9n, 10n, 2n ** 70n, 2n ** 70n + 1n],
    [new Date(-1), new Date(9), new Date(10)],
    [DateTime.makeUnsafe(-1), DateTime.makeUnsafe(9), DateTime.makeUnsafe(10)],
    ["", "\0", "10", "9", "Z", "a", "a\0", "e\u0301", "z", "ä", "é", "\ud83d", "👍", "\uffff"],
    [[], [false], [9], [9, 1], [9, "a"], [10], ["a", "z"], ["ab"], [[]], [[1], 2]]
  ].flat(1)

  it("is fixed for every pair", () => {
    for (const [i, low] of order.entries()) {
      for (const high of order.slice(i + 1)) {
        assert.deepStrictEqual(keysOf(mapOf([high, low])), [low, high])
        assert.deepStrictEqual(keysOf(mapOf([low, high])), [low, high])
      }
    }
    assert.strictEqual(SortedMap.size(mapOf([0, -0])), 1)
  })

  it.each([[NaN], [new Date(NaN)], [null], [undefined], [{}], [[1, NaN]], [Object.assign([], { 1: 1 })]])(
    "has no place for %o",
    (given) => {
      const key = given as Key
      const map = mapOf<Key>([1])
      for (const use of [SortedMap.get(key), SortedMap.has(key), SortedMap.set(key, null), SortedMap.remove(key)]) {
        assert.throws(() => use(map), TypeError, "a key of a SortedMap must be")
      }
      assert.throws(() => mapOf([key]), TypeError)
      assert.throws(() => SortedMap.range(map, { after: [key] }), TypeError)
    }
  )

  it("survives a loop that goes on to change the key it has stored", () => {
    const day = new Date(0)
    let map = SortedMap.empty<readonly [Date], number>()
    for (const n of [0, 1, 2]) {
      day.setTime(n)
      map = SortedMap.set(map, [day], n)
    }
    assert.deepStrictEqual([...map], [[[new Date(0)], 0], [[new Date(1)], 1], [[new Date(2)], 2]])
  })
})

describe("a map", () => {
  it("tells a missing key from the value undefined, also above its highest key", () => {
    const map = SortedMap.fromIterable(Array.from({ length: 100 }, (_, i) => [2 * i, undefined] as const))
    assert.deepStrictEqual(SortedMap.get(map, 2), Option.some(undefined))
    for (const key of [-1, 3, 1000]) assert.deepStrictEqual(SortedMap.get(map, key), Option.none())
    assert.strictEqual(SortedMap.remove(map, 3), map)
  })

  it("equals a map with the same entries, whatever its history is", () => {
    const keys = Array.from({ length: 200 }, (_, i) => i)
    const map = mapOf(keys)
    const same = SortedMap.remove(mapOf([...keys.toReversed(), -1]), -1)
    const isEquivalent = Schema.toEquivalence(SortedMap.schema(Schema.Int, Schema.Unknown))
    assert.isTrue(Equal.equals(map, same) && isEquivalent(map, same))
    deepStrictEqual(map, same)
    assert.deepStrictEqual(map, same)
    expect(map).toStrictEqual(same)
    for (const other of [SortedMap.map(map, () => 1), SortedMap.remove(map, 199), mapOf([...keys.slice(1), 200])]) {
      assert.isFalse(Equal.equals(map, other) || isEquivalent(map, other) || isEquivalent(other, map))
      notDeepStrictEqual(map, other)
      expect(map).not.toEqual(other)
    }
  })

  it("works in a pipe", () => {
    const page = SortedMap.empty<string, number>().pipe(
      SortedMap.set("b", 2),
      SortedMap.set("a", 1),
      SortedMap.map((value, key) => key.repeat(value)),
      SortedMap.range({ reverse: true })
    )
    assert.deepStrictEqual(page, [["b", "bb"], ["a", "a"]])
  })

  it("matches whole parts of a tuple, and keeps a cursor within its prefix", () => {
    const map = mapOf<readonly [string, number]>([["al", 1], ["ann", 1], ["ann", 2], ["anna", 1]])
    const ann = [["ann", 1], ["ann", 2]] as const
    assert.deepStrictEqual(keysOf(SortedMap.range(map, { prefix: ["ann"], after: ["", 0] })), [...ann])
    const back = SortedMap.range(map, { prefix: ["ann"], after: ["z", 0], reverse: true })
    assert.deepStrictEqual(keysOf(back), ann.toReversed())
  })
})

describe("the schema", () => {
  const Prices = SortedMap.schema(Schema.Tuple([Schema.Date, Schema.Int]), Schema.FiniteFromString)
  const json = Schema.toCodecJson(Prices)
  const pair = (id: number) => [["1970-01-01T00:00:00.000Z", id], "1.5"]

  it("reads JSON in any order, and writes it sorted", () => {
    const map = Schema.decodeSync(json)([pair(10), pair(9)])
    assert.deepStrictEqual([...map], [[[new Date(0), 9], 1.5], [[new Date(0), 10], 1.5]])
    assert.deepStrictEqual(Schema.encodeSync(json)(map), [pair(9), pair(10)])
  })

  it("refuses a repeated key, an unfit one, and other collections", () => {
    assert.throws(() => Schema.decodeSync(json)([pair(1), pair(1)]), "has a key twice")
    const numbers = Schema.toCodecJson(SortedMap.schema(Schema.Number, Schema.Null))
    assert.throws(() => Schema.decodeSync(numbers)([["NaN", null]]), "other than NaN")
    assert.isFalse(Schema.is(Prices)(SortedMap.fromIterable([[[new Date(0), 0.5], 1]])))
    assert.isFalse(Schema.is(Prices)(new Map()))
  })

  it("refuses a key with a transformation", () => {
    assert.throws(() => SortedMap.schema(Schema.Tuple([Schema.DateFromMillis]), Schema.Null), "has a transformation")
  })
})

/** Describes a type of keys for the model, without the code under test. */
interface Keys<K> {
  readonly key: (below: (n: number) => number) => K
  readonly bound: (key: K, below: (n: number) => number) => K
  /** Has the same order as the key, and begins with the text of each prefix. */
  readonly text: (key: K) => string
  readonly maxIsPrefix: boolean
}

const texts: Keys<Key> = {
  key: (below) => Array.from({ length: below(7) }, () => "\0ab\uffff"[below(4)]).join(""),
  bound: (key, below) => String(key).slice(0, below(5)),
  text: String,
  maxIsPrefix: false
}

const tuples: Keys<Key> = {
  key: (below) => [below(12), below(12), below(20)],
  bound: (key, below) => [key].flat().slice(0, below(4)),
  text: (key) => [key].flat().map((part) => String(part).padStart(2, "0")).join(""),
  maxIsPrefix: true
}

describe.each([["text", texts], ["tuples", tuples]] as const)("a map with keys of %s", (_, keys) => {
  type Model = ReadonlyArray<readonly [text: string, entry: readonly [Key, number | undefined]]>
  const entriesOf = (model: Model) => model.map(([, entry]) => entry)

  it.effect.each([1, 2])(
    "agrees with a sorted array, and keeps its earlier versions; seed %i",
    (seed) =>
      Random.Random.useSync((random) => {
        const below = (n: number): number => Math.floor(random.nextDoubleUnsafe() * n)
        const maybe = <A>(make: () => A): A | undefined => below(3) === 0 ? make() : undefined
        const bound = (): Key => keys.bound(keys.key(below), below)
        let map = SortedMap.empty<Key, number | undefined>()
        let model: Model = []
        const earlier: Array<readonly [typeof map, Model]> = []
        // The map grows to three levels of nodes, and then shrinks.
        for (let step = 0; step < 6000; step++) {
          const removes = below(10) < (step < 4000 ? 1 : 9)
          const key = (removes ? model[below(model.length + 9)]?.[1][0] : undefined) ?? keys.key(below)
          const text = keys.text(key)
          const found = model.find(([other]) => other === text)
          deepStrictEqual(Option.getOrElse(SortedMap.get(map, key), () => "none"), found ? found[1][1] : "none")
          const value = maybe(() => step)
          map = removes ? SortedMap.remove(map, key) : SortedMap.set(map, key, value)
          const added: Model = removes ? [] : [[text, [key, value]]]
          model = model.filter(([other]) => other < text).concat(added, model.filter(([other]) => other > text))
          assert.strictEqual(SortedMap.size(map), model.length)
          if (step % 300 === 0) earlier.push([map, model])
          if (step % 5 !== 0) continue
          const [prefix, min, max] = Array.from({ length: 3 }, () => maybe(bound))
          const after = maybe(() => keys.key(below))
          const [start, low, high, cursor] = [prefix, min, max, after].map((one) =>
            one === undefined ? one : keys.text(one)
          )
          const options = {
            prefix,
            min,
            max,
            after,
            reverse: below(2) === 0,
            limit: below(9) === 0 ? undefined : below(40)
          }
          const within = model.filter(([one]) =>
            one.startsWith(start ?? "") && one >= (low ?? "") &&
            (high === undefined || one <= high || (keys.maxIsPrefix && one.startsWith(high))) &&
            (cursor === undefined || (options.reverse ? one < cursor : one > cursor))
          )
          const expected = (options.reverse ? within.toReversed() : within).slice(0, options.limit)
          deepStrictEqual(
            SortedMap.range(map, options as SortedMap.Range<Key>),
            entriesOf(expected),
            JSON.stringify(options)
          )
        }
        for (const [then, entries] of earlier) deepStrictEqual([...then], entriesOf(entries))
      }).pipe(Random.withSeed(seed))
  )
})
