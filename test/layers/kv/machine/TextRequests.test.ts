import { assert, describe, it } from "@effect/vitest"
import { randomBelow } from "../../../domain/Given.ts"
import { bytes } from "../store/coordinated.ts"
import * as TextStore from "../textStore.ts"

const characters = ["a", "/", "漢", "\ue000", "\uffff", "😀"]

describe("a list of text keys", () => {
  it("has the order of JavaScript strings and continues after any text, as in Titan 0.1.0", () => {
    const below = randomBelow(3)
    const draw = () => Array.from({ length: 1 + below(3) }, () => characters[below(characters.length)]).join("")
    for (let round = 0; round < 100; round++) {
      const store = TextStore.make()
      const texts = new Set(Array.from({ length: below(20) }, draw))
      for (const key of texts) store.apply({ _tag: "Put", key, value: bytes("") }, { index: 1, term: 1 })
      for (let i = 0; i < 10; i++) {
        const prefix = below(2) === 0 ? "" : draw()
        const after = draw()
        const listed = store.respond({ _tag: "List", prefix, after, limit: 100 })
        assert.deepStrictEqual(
          listed._tag === "Listed" ? listed.items.map(({ key }) => key) : listed._tag,
          [...texts].filter((text) => text.startsWith(prefix) && text > after).toSorted((a, b) => a < b ? -1 : 1)
        )
      }
    }
  })
})
