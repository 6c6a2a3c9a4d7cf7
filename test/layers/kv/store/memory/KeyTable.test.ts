import { assert, describe, it } from "@effect/vitest"
import * as ByteKeys from "../../../../../src/layers/kv/store/ByteKeys.ts"
import { KeyTable, type KeyView } from "../../../../../src/layers/kv/store/memory/KeyTable.ts"
import type { StoredValue } from "../../../../../src/layers/kv/store/StoredValue.ts"
import { randomBelow } from "../../../../domain/Given.ts"
import { storedText, textOf } from "../storedText.ts"

/** The pairs of a table, with their values as text. */
const texts = (
  entries: Iterable<readonly [string, StoredValue]>
): ReadonlyArray<readonly [string, string | undefined]> =>
  Array.from(entries, ([key, stored]) => [key, textOf(stored)] as const)

const sorted = (model: Map<string, string>) => [...model].toSorted(([a], [b]) => a < b ? -1 : 1)

describe("the table of keys", () => {
  it("finds single keys and ranges, and its views stay as they were, after any writes", () => {
    const below = randomBelow(3)
    const table = new KeyTable()
    const model = new Map<string, string>()
    const views: Array<readonly [KeyView, ReadonlyArray<readonly [string, string]>]> = []
    for (let i = 0; i < 20_000; i++) {
      const key = below(10) === 0 ? "x".repeat(below(3)) : `key-${below(3000)}`
      if (below(3) === 0) {
        table.delete(key)
        model.delete(key)
      } else {
        table.set(key, storedText(`value ${i}`))
        model.set(key, `value ${i}`)
      }
      const found = [textOf(table.get(key)), table.has(key), table.size]
      assert.deepStrictEqual(found, [model.get(key), model.has(key), model.size])
      assert.strictEqual(
        table.findBytes(ByteKeys.toBytes(`-${key}-`), 1, key.length + 1),
        model.has(key) ? key : undefined
      )
      if (i % 1000 > 0) continue
      views.push([table.view(), sorted(model)])
      const from = `key-${below(3000)}`
      const to = `key-${below(3000)}`
      const following = sorted(model).filter(([one]) => one >= from)
      assert.deepStrictEqual(texts(table.entries(from)), following)
      assert.strictEqual(table.count(from, to), following.filter(([one]) => one < to).length)
      const before = sorted(model).filter(([one]) => one < from)
      assert.deepStrictEqual(texts(table.entriesBefore(from)), before.toReversed())
      assert.strictEqual(table.nextLowerKey(from), sorted(model).findLast(([one]) => one < from)?.[0])
    }
    assert.isAbove(model.size, 1000)
    for (const [view, entries] of views) {
      assert.deepStrictEqual(texts(view.entries()), entries)
      assert.strictEqual(view.size, entries.length)
      const [key = "", value] = entries[entries.length >> 1] ?? []
      assert.deepStrictEqual([view.has(key), textOf(view.get(key)), view.get(`${key}-`)], [true, value, undefined])
      assert.strictEqual(view.count(key, "z"), entries.length - (entries.length >> 1))
    }
  })

  it("uses the slots of many deleted keys again", () => {
    const table = new KeyTable()
    const keysOf = (prefix: string) => Array.from({ length: 10_000 }, (_, n) => `${prefix}${n}`)
    for (const key of keysOf("old")) table.set(key, storedText(key))
    for (const key of keysOf("old")) table.delete(key)
    for (const key of keysOf("new")) table.set(key, storedText(key))
    assert.deepStrictEqual(keysOf("new").map((key) => textOf(table.get(key))), keysOf("new"))
    assert.deepStrictEqual([table.slots, table.has("old9999")], [10_000, false])
  })
})
