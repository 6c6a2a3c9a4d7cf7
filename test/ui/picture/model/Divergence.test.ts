import { assert, describe, it } from "@effect/vitest"
import type { Json } from "../../../../src/testing/picture/Recording.ts"
import { describeDivergence, findDivergence } from "../../../../src/ui/picture/model/Divergence.ts"
import { machineOf } from "../../../../src/ui/picture/model/Machine.ts"
import { makeRun } from "../../../../src/ui/picture/model/Run.ts"
import { event, recording } from "../recorded.ts"

const applies = (node: number, index: number, changes: { readonly [path: string]: Json }) =>
  event(index, node, ["Apply"], { lastApplied: index, ...changes })

describe("the first difference between state machines", () => {
  it("belongs to the server that most others disagree with, although a later entry hides it", () => {
    const run = makeRun(recording({
      events: [
        applies(0, 1, { "machine.total": 1, "machine.name": "a" }),
        applies(1, 1, { "machine.name": "a", "machine.total": 1 }),
        applies(0, 2, { "machine.total": 3 }),
        applies(1, 2, { "machine.total": 2 }),
        applies(2, 2, { "machine.total": 2, "machine.name": "a" }),
        applies(1, 3, { "machine.total": 0 }),
        applies(0, 3, { "machine.total": 0 })
      ]
    }))
    const found = findDivergence(run)
    assert.deepStrictEqual(found, { index: 2, event: 2, other: 3 })
    assert.strictEqual(found && describeDivergence(run, found), "total is 3 on n1, and 2 on n2")
  })

  it("does not exist where states are equal, unknown or incomplete", () => {
    const events = [
      applies(0, 1, { "machine.a": 1, "machine.b": 2 }),
      applies(1, 1, { "machine.b": 2, "machine.c": 3 }),
      applies(2, 1, {}),
      applies(1, 2, { "machine.c": null, "machine.a": 1 }),
      applies(0, 2, {})
    ]
    assert.strictEqual(findDivergence(makeRun(recording({ events: events.slice(2) }))), undefined)
    const cut = [applies(0, 1, { "machine.a": 1, "machine.…": "cut" }), applies(1, 1, { "machine.b": 1 })]
    assert.strictEqual(findDivergence(makeRun(recording({ events: cut }))), undefined)
  })
})

describe("a state machine", () => {
  it("is put together from its parts, whatever their names", () => {
    const state = new Map<string, Json>([
      ["term", 1],
      ["machine.a.b", 1],
      ["machine[\"x.y\"].c", "d"],
      ["machine.__proto__", 2]
    ])
    assert.strictEqual(JSON.stringify(machineOf(state)), `{"a":{"b":1},"x.y":{"c":"d"},"__proto__":2}`)
    assert.strictEqual(machineOf(new Map([["machine", 5]])), 5)
    assert.strictEqual(machineOf(new Map([["machines", 5]])), undefined)
  })
})
