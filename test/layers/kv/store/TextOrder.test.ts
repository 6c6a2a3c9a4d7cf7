import { assert, describe, it } from "@effect/vitest"
import * as ByteKeys from "../../../../src/layers/kv/store/ByteKeys.ts"
import { KeyTable } from "../../../../src/layers/kv/store/memory/KeyTable.ts"
import { unknown } from "../../../../src/layers/kv/store/memory/ValueMemory.ts"
import { inTextOrder } from "../../../../src/layers/kv/store/TextOrder.ts"

import { randomBelow } from "../../../domain/Given.ts"

const characters = ["a", "é", "\ud7ff", "\ue000", "\ufb01", "\uffff", "\u{10000}", "😀", "\u{10ffff}"]

/** The order of JavaScript strings. */
const sorted = (texts: Iterable<string>) => [...new Set(texts)].toSorted((a, b) => a < b ? -1 : a > b ? 1 : 0)

describe("the order of text", () => {
  it("compares UTF-16 code units, from any key and for any prefix", () => {
    const below = randomBelow(1)
    const draw = () => Array.from({ length: 1 + below(4) }, () => characters[below(characters.length)]).join("")
    for (let round = 0; round < 60; round++) {
      const texts = sorted(Array.from({ length: below(80) }, draw))
      const keys = new KeyTable()
      for (const text of texts) keys.set(ByteKeys.ofText(text), unknown)
      for (const prefix of ["", draw().slice(0, 1), draw()].filter((text) => text.isWellFormed())) {
        const expected = texts.filter((text) => text.startsWith(prefix))
        const visited = (after?: string) =>
          Array.from(inTextOrder(keys, ByteKeys.ofText(prefix), after), ([key]) => ByteKeys.toText(key))
        assert.deepStrictEqual(visited(), expected)
        const after = prefix + draw()
        assert.deepStrictEqual(visited(ByteKeys.ofText(after)), expected.filter((text) => text > after))
      }
    }
  })

  it("does not exhaust the stack for keys of bytes that are not text", () => {
    const long = "\xff".repeat(4095)
    const keys = new KeyTable()
    for (const key of ["a", `${long}\xee`, `${long}\xff`]) keys.set(key, unknown)
    assert.deepStrictEqual(Array.from(inTextOrder(keys, ""), ([key]) => key), ["a", `${long}\xff`, `${long}\xee`])
  })
})
