import { assert, describe, it } from "@effect/vitest"
import { Buffer } from "node:buffer"
import { ValueMemory } from "../../../../../src/layers/kv/store/memory/ValueMemory.ts"
import { State } from "../../../../../src/layers/kv/store/State.ts"
import * as StoredValue from "../../../../../src/layers/kv/store/StoredValue.ts"
import { randomBelow } from "../../../../domain/Given.ts"
import { textOf } from "../storedText.ts"

const put = (state: State, key: string, text: string, revision: number): void => {
  const value = state.values.make(Buffer.from(text), {
    revision,
    createRevision: revision,
    version: 1,
    lease: 0
  })
  state.change(key, state.keys.get(key), value, revision)
}

describe("the memory of values", () => {
  it("returns every number that a value was stored with", () => {
    const below = randomBelow(7)
    const values = new ValueMemory()
    const large = 2 ** 48 - 1
    const lease = 2 ** 53 - 1
    for (const length of [0, 1, 300, 8191, 8192, 70_000]) {
      for (let i = 0; i < 8; i++) {
        const meta = {
          revision: large - below(5),
          createRevision: i & 1 ? 7 : large,
          version: i & 2 ? large : 1,
          lease: i & 4 ? lease : 0
        }
        const value = new Uint8Array(length).fill(i + 1)
        const stored = values.make(value, meta)
        const { createRevision, revision, version } = StoredValue
        const read = { revision: revision(stored), createRevision: createRevision(stored), version: version(stored) }
        assert.deepStrictEqual({ ...read, lease: StoredValue.lease(stored) }, meta)
        assert.deepStrictEqual(new Uint8Array(StoredValue.value(stored)), value)
      }
    }
  })

  it("frees pages in which few values are left, and keeps every value", { tags: "slow" }, () => {
    const state = new State()
    const cold = 3000
    const text = (n: number) => `${n} `.padEnd(1000, "x")
    const kept = new Map<string, StoredValue.StoredValue>()
    let revision = 0
    // Between two keys that never change, one key changes 70 times. So each page has one of them.
    for (let n = 0; n < cold; n++) {
      put(state, `cold-${n}`, text(n), ++revision)
      const stored = state.keys.get(`cold-${n}`)
      if (stored !== undefined && n % 100 === 0) kept.set(text(n), stored)
      for (let i = 0; i < 70; i++) put(state, "hot", text(i), ++revision)
    }
    // Without moves, 3,000 pages would take 197 MB.
    assert.isBelow(state.values.heldBytes, 30 << 20)
    for (let n = 0; n < cold; n++) assert.strictEqual(textOf(state.keys.get(`cold-${n}`)), text(n))
    for (const [expected, stored] of kept) assert.strictEqual(textOf(stored), expected)
  })

  it("frees pages while keys are deleted, although a few values are left in most of them", { tags: "slow" }, () => {
    const state = new State()
    const keys = 40_000
    // Long values have no unused bytes, and don't permit any elsewhere.
    for (let n = 0; n < 40; n++) put(state, `long-${n}`, "x".repeat(1 << 20), 1)
    for (let n = 0; n < keys; n++) put(state, `key-${n}`, "x".repeat(1000), n + 1)
    for (let n = 0; n < keys; n++) {
      if (n % 50 !== 0) state.change(`key-${n}`, state.keys.get(`key-${n}`), undefined, keys + n)
    }
    assert.isBelow(state.values.heldBytes, 18 << 20)
  })

  it("frees pages soon if the store once had many more keys", { tags: "long/limits" }, () => {
    const state = new State()
    const former = 400_000
    for (let n = 0; n < former; n++) put(state, `former-${n}`, "", n + 1)
    for (let n = 0; n < former; n++) state.change(`former-${n}`, state.keys.get(`former-${n}`), undefined, former + n)
    for (let n = 0; n < 600; n++) {
      put(state, `cold-${n}`, "x", 2 * former + n)
      for (let i = 0; i < 70; i++) put(state, "hot", "x".repeat(1000), 2 * former + n)
    }
    assert.isBelow(state.values.heldBytes, 18 << 20)
  })

  it("moves only a few values with each change, however long its value is", () => {
    const state = new State()
    const keys = 40_000
    for (let n = 0; n < keys; n++) put(state, `key-${n}`, "x".repeat(1000), n + 1)
    const stored = Array.from(state.keys.entries(), ([, value]) => value)
    const pages = () => stored.map(({ page }) => page)
    // Leaves one value in each page, without moving any.
    for (const value of stored) if (value.at !== 0) state.values.leave(value)
    const before = pages()
    put(state, "long", "x".repeat(8 << 20), keys + 1)
    const moved = pages().filter((page, i) => page !== before[i]).length
    assert.isAbove(moved, 0)
    assert.isBelow(moved, 40)
  })

  it("leaves pages that are at least half used, and empties those that have one value less", () => {
    const values = new ValueMemory()
    const meta = { revision: 1, createRevision: 1, version: 1, lease: 0 }
    const kibibyte = 1024 - StoredValue.sizeOf(new Uint8Array(), meta)
    /** Fills a page with 64 values, and returns the first `used` of them, which keys then have. */
    const fill = (used: number): ReadonlyArray<StoredValue.StoredValue> => {
      const page = Array.from({ length: 64 }, (_, i) => values.make(new Uint8Array(kibibyte).fill(i), meta))
      for (const stored of page.slice(0, used)) values.use(stored)
      return page.slice(0, used)
    }
    const pages = [64, 33, 32, 31, 17].map(fill)
    const stored = pages.flat()
    const before = new Set(stored.map(({ page }) => page))
    const moved = () => {
      for (let i = 0; i < 20; i++) values.tidy({ slots: stored.length, valueAt: (slot) => stored[slot] }, 8192)
      return pages.map((all) => all.filter(({ page }) => !before.has(page)).length)
    }
    assert.deepStrictEqual(moved(), [0, 0, 0, 0, 0], "little waste is not worth any copy")
    for (let i = 0; i < 400; i++) fill(1)
    assert.deepStrictEqual(moved(), [0, 0, 0, 31, 17])
    for (const all of pages) {
      assert.deepStrictEqual(all.map(StoredValue.value), all.map((_, i) => new Uint8Array(kibibyte).fill(i)))
    }
  })

  it("holds no page once all keys are deleted", () => {
    const state = new State()
    for (let n = 0; n < 1000; n++) put(state, `key-${n}`, "x".repeat(n * 20), n + 1)
    assert.isAbove(state.values.heldBytes, 1_600_000)
    for (let n = 0; n < 1000; n++) state.change(`key-${n}`, state.keys.get(`key-${n}`), undefined, 2000 + n)
    assert.strictEqual(state.values.heldBytes, 0)
  })
})
