import { assert, describe, it } from "@effect/vitest"
import { cut, lineOf, partsOf } from "../../src/testing/Values.ts"

describe("values of users", () => {
  it("keep what JSON has no word for", () => {
    assert.strictEqual(lineOf({ total: 10n }), `{"total":10n}`)
    assert.strictEqual(lineOf({ tags: new Set(["a"]) }), `{"tags":Set(["a"])}`)
    assert.strictEqual(lineOf([1, Number.NaN]), "[1,NaN]")
    const cyclic: { self?: unknown } = {}
    cyclic.self = cyclic
    assert.strictEqual(lineOf(cyclic), `{"self":[Circular]}`)
  })

  it("are divided into parts, also in maps, and a part that is no number doesn't look removed", () => {
    const state = { accounts: new Map([["anna", 5], ["ben", Number.NaN]]), none: new Map(), day: new Date(0) }
    assert.deepStrictEqual(
      [...partsOf("machine", state)],
      [
        ["machine.accounts.anna", 5],
        ["machine.accounts.ben", "NaN"],
        ["machine.none", "Map([])"],
        ["machine.day", `"1970-01-01T00:00:00.000Z"`]
      ]
    )
  })

  it("are not cut within a character", () => {
    assert.strictEqual(cut("ab😀cd", 3), "ab… (cut: 6 characters)")
  })
})
