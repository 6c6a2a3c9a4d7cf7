/** Tests drafts of JSON values against the same changes of an ordinary copy. */
import { assert, describe, it } from "@effect/vitest"
import { inspect } from "node:util"
import * as DeepJson from "../../../../src/services/machine/json/DeepJson.ts"
import * as JsonDraft from "../../../../src/services/machine/json/JsonDraft.ts"
import { randomBelow } from "../../../domain/Given.ts"

type Below = (max: number) => number
type Part = Record<string, unknown>

const isPart = (value: unknown): value is Part => typeof value === "object" && value !== null

/** Draws a change of a part, which is an object or an array. */
const drawInner = (below: Below): (part: Part) => unknown => {
  const key = `k${below(3)}`
  const value = below(100)
  const changes: ReadonlyArray<(part: Part) => unknown> = [
    (part) => Array.isArray(part) ? part.push(value) : part[key] = value,
    (part) => Array.isArray(part) ? part.splice(value % 3, 1, { value }, [value]) : part[key] = { [key]: [value] },
    (part) => Array.isArray(part) ? part.copyWithin(0, 1) : delete part[key],
    (part) => Array.isArray(part) ? part.map((item: unknown) => item) : Object.entries(part),
    (part) => Array.isArray(part) ? part.length = Math.min(part.length, value % 4) : key in part,
    (part) => Array.isArray(part) ? part.indexOf(value) : Object.hasOwn(part, key),
    (part) => Array.isArray(part) ? part.unshift(...part.splice(-1)) : Object.assign(part, { [key]: [] }),
    (part) => JSON.stringify(part)
  ]
  return changes[below(changes.length)] ?? (() => undefined)
}

/** Draws a change of an object whose parts are objects and arrays of any depth. */
const drawChange = (below: Below): (state: Part) => unknown => {
  const key = `k${below(3)}`
  const other = `k${below(3)}`
  if (below(5) === 0) return (state) => state[other] = state[key]
  const inner = drawInner(below)
  return (state) => {
    const part = state[key]
    return inner(isPart(part) ? part : state)
  }
}

const finished = (value: unknown): Part => {
  const state = JsonDraft.finish(value, "state")
  return isPart(state) ? state : assert.fail("no object")
}

const draftOf = (state: Part): Part => {
  const draft = JsonDraft.make(state)
  return isPart(draft) ? draft : assert.fail("no object")
}

/** Returns a part that must be there. */
const at = (value: Part, key: string): Part => {
  const part = value[key]
  return isPart(part) ? part : assert.fail(`no ${key}`)
}

describe("a draft of a JSON value", () => {
  it("changes like an ordinary object, and leaves the value before as it was", () => {
    for (let seed = 1; seed <= 100; seed++) {
      const below = randomBelow(seed)
      let state = finished({ k0: {}, k1: [1, { k0: [] }], k2: 3 })
      for (let step = 0; step < 30; step++) {
        const before = JSON.stringify(state)
        const plain = JSON.parse(before)
        const draft = draftOf(state)
        for (let count = below(4); count >= 0; count--) {
          const change = drawChange(below)
          assert.strictEqual(JSON.stringify(change(draft)), JSON.stringify(change(plain)), `seed ${seed}`)
        }
        const next = finished(draft)
        assert.strictEqual(JSON.stringify(next), JSON.stringify(plain), `seed ${seed}, step ${step}`)
        assert.strictEqual(JSON.stringify(state), before)
        state = next
      }
    }
  })

  it("keeps the parts that have not changed", () => {
    const state = finished({ a: { b: [1] }, c: { d: 1 } })
    const read = draftOf(state)
    assert.deepStrictEqual([at(at(read, "a"), "b")[0], at(read, "c")["d"]], [1, 1])
    assert.strictEqual(finished(read), state)
    const draft = draftOf(state)
    at(draft, "c")["d"] = 2
    const next = finished(draft)
    assert.strictEqual(next["a"], state["a"])
    assert.deepStrictEqual([at(state, "c")["d"], at(next, "c")["d"]], [1, 2])
    assert.throws(() => draft["e"] = 1, "the state can't change after its command has ended")
  })

  it("has no other keys than its own, so that a key from outside can't reach a prototype", () => {
    const draft = draftOf(finished({ users: {} }))
    assert.isUndefined(at(draft, "users")["__proto__"])
    at(draft, "users")["__proto__"] = { admin: true }
    assert.notProperty({}, "admin")
    assert.strictEqual(JSON.stringify(finished(draft)), "{\"users\":{\"__proto__\":{\"admin\":true}}}")
  })

  for (const name of ["length", "constructor", "__proto__", "toString", "toJSON", "then", "_tag"]) {
    it(`treats a property named ${name} like any other`, () => {
      const run = (key: string) => {
        let state = finished({ standard: { mm: 100 }, rods: { first: 1 } })
        const change = (step: (rods: Part, whole: Part) => unknown): unknown => {
          const draft = draftOf(state)
          const result = JsonDraft.finish(step(at(draft, "rods"), draft), "result")
          state = finished(draft)
          return result
        }
        const seen = [
          change((rods) => key in rods),
          change((rods, whole) => rods[key] = whole["standard"]),
          change((rods) => rods["last"] = key in rods),
          change((rods) => Object.getOwnPropertyDescriptor(rods, key)?.value.mm),
          change((rods) => at(rods, key)["mm"] = 5),
          change((rods) => rods["mm"] ?? "no such rod"),
          JSON.stringify(state),
          change((rods) => rods[key] = undefined),
          Object.keys(at(state, "rods"))
        ]
        assert.throws(() => change((rods) => void (rods[key] = Number.NaN)), `state.rods.${key} is NaN`)
        return JSON.stringify(seen).replaceAll(key, "KEY")
      }
      assert.strictEqual(run(name), run("width"))
    })
  }

  it("keeps no symbols and no prototypes, which a snapshot would lose", () => {
    const draft = draftOf(finished({ a: 1 }))
    Reflect.set(draft, Symbol("hidden"), 1)
    assert.throws(() => Object.setPrototypeOf(draft, { b: 2 }), TypeError)
    assert.deepStrictEqual(Reflect.ownKeys(finished(draft)), ["a"])
  })

  it("keeps a defined property only as JSON does, and lets later commands change it", () => {
    const draft = draftOf(finished({ standard: { mm: 100 } }))
    Object.defineProperties(draft, { rod: { value: draft["standard"], enumerable: true }, hidden: { value: 1 } })
    const next = draftOf(finished(draft))
    assert.isUndefined(next["hidden"])
    at(next, "rod")["mm"] = 5
    assert.deepStrictEqual(finished(next), { standard: { mm: 100 }, rod: { mm: 5 } })
  })

  it("changes the end of a chain that is deeper than the stack", () => {
    const text = (last: number) => `${"{\"a\":[1,\"\\\"\"],\"next\":".repeat(20_000)}{"a":${last}}${"}".repeat(20_000)}`
    const state = finished(JSON.parse(text(1)))
    const draft = draftOf(state)
    let link = draft
    while (isPart(link["next"])) link = link["next"]
    link["a"] = 2
    assert.isTrue(DeepJson.stringify(finished(draft)) === text(2))
    assert.isTrue(DeepJson.stringify(state) === text(1))
  })

  const itself: { self?: object } = {}
  itself.self = itself
  const refused: ReadonlyArray<readonly [value: unknown, message: string]> = [
    [{ at: new Date(0) }, "state.at is an object of the class Date, which JSON can't keep: use text, numbers"],
    [{ list: [1, Number.NaN] }, "state.list[1] is NaN"],
    [{ list: [undefined] }, "state.list[0] is undefined"],
    [{ big: 1n }, "state.big is 1"],
    [{ call: () => 1 }, "state.call is a function"],
    [Promise.resolve(), "state is an object of the class Promise"],
    [new Map(), "state is an object of the class Map"],
    [itself, "state.self contains itself"]
  ]
  for (const [value, message] of refused) {
    it(`refuses what JSON would change: ${message}`, () => {
      assert.throws(() => JsonDraft.finish(value, "state"), message)
    })
  }

  it("shows its present value in console.log", () => {
    const shown = (value: object) =>
      inspect(value, { depth: 5, breakLength: Infinity, compact: true }).replace(/Proxy\(|\)/g, "")
    const given = () => ({ next: 1, open: { tea: [1, 2] }, done: [{ id: 0 }] })
    const state = given()
    const draft = JsonDraft.make(finished(state)) as typeof state
    const changes: ReadonlyArray<(value: typeof state) => unknown> = [
      () => undefined,
      (value) => value.open.tea.push(3),
      (value) => value.next++
    ]
    for (const change of changes) {
      for (const value of [state, draft]) change(value)
      assert.strictEqual(shown([draft, draft.done]), shown([state, state.done]))
    }
    assert.deepStrictEqual(Reflect.ownKeys(finished(draft)), Object.keys(state))
    assert.strictEqual(Object.getPrototypeOf(finished(draft)), Object.prototype)
  })

  it("gives what JSON gives", () => {
    const value = { a: -0, b: undefined, c: "\ud800", d: null, e: [[]] }
    assert.deepStrictEqual(JsonDraft.finish(value, "state"), JSON.parse(JSON.stringify(value)))
  })
})
