import { assert, it } from "@effect/vitest"
import * as Marks from "../../../src/services/composition/Marks.ts"

it.each(
  [
    ["titan/passesRequests", Marks.passesRequests],
    ["titan/InnerMachine", Marks.owner]
  ] as const
)("another copy of Titan shares the mark %s", (name, mark) => {
  assert.isTrue(mark.has({ [Symbol.for(name)]: true }))
  const own = {}
  mark.set(own, 7)
  assert.strictEqual(Reflect.get(own, Symbol.for(name)), 7)
})

it("a decorator gets no form that would skip it", () => {
  const inner = {}
  const all = [Marks.passesRequests, Marks.eagerForm, Marks.promptForm, Marks.apartForm]
  for (const mark of all) mark.set(inner, true)
  const outer = Marks.copy(inner, {})
  assert.deepEqual(all.map((mark) => mark.has(outer)), [true, false, false, false])
})
