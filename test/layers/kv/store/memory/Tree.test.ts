import { assert, it } from "@effect/vitest"
import { countBelow, makeTree } from "../../../../../src/layers/kv/store/memory/Tree.ts"
import { randomBelow } from "../../../../domain/Given.ts"

it("a tree counts the keys below another one, also in copies", () => {
  const below = randomBelow(1)
  const tree = makeTree<number, undefined>()
  const keys = new Set<number>()
  let copy = tree.clone()
  let copied = new Set<number>()
  for (let step = 0; step < 20_000; step++) {
    const key = below(5000)
    if (below(step % 8000 < 4000 ? 4 : 2) === 0) {
      tree.delete(key)
      keys.delete(key)
    } else {
      tree.set(key, undefined)
      keys.add(key)
    }
    if (step % 500 !== 0) continue
    const limit = below(5001)
    assert.strictEqual(countBelow(tree, limit), [...keys].filter((key) => key < limit).length)
    assert.strictEqual(countBelow(copy, limit), [...copied].filter((key) => key < limit).length)
    copy = tree.clone()
    copied = new Set(keys)
  }
  assert.isAbove(tree.height, 1)
  assert.strictEqual(countBelow(makeTree<number, undefined>(), 1), 0)
})
