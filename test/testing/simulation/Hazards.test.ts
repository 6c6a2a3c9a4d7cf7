/** A simulation warns of the mistakes that servers accept, and of nothing in a healthy machine. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Schema from "effect/Schema"
import { vi } from "vitest"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import type { TestedMachine } from "../../../src/testing/rules/TestedMachine.ts"
import * as Simulation from "../../../src/testing/Simulation.ts"
import { following, keyed, type Release, release, unkeyed } from "../../services/machine/keys/releases.ts"

const warningsOf = Effect.fn(function*<S, C>(machine: TestedMachine<S, C | number, void, void, void>) {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {})
  yield* Effect.addFinalizer(() => Effect.sync(() => warn.mockRestore()))
  const requests = { command: () => 3, query: () => undefined }
  yield* Simulation.check(machine, requests, { seeds: 1, size: 1, faultyMs: 100, commands: 0 })
  return warn.mock.calls.map(([text]) => String(text))
}, Effect.scoped)

const base = { command: Schema.Int, result: Schema.Void, query: Schema.Void, answer: Schema.Void, respond: () => {} }

const sum = { ...base, state: Schema.Finite, initial: 0, apply: (state: number) => ({ state, result: undefined }) }

class Card extends Schema.Class<Card>("Card")({ points: Schema.Int }) {
  readonly seen = new WeakSet()
}

const mistakes = {
  "3 returns events, which servers drop": warningsOf(
    StateMachine.make({ ...sum, apply: (state) => ({ state, result: undefined, events: ["paid"] }) })
  ),
  "3 calls Math.pow": warningsOf(
    StateMachine.make({ ...sum, apply: (_, years) => ({ state: Math.pow(1.05, years), result: undefined }) })
  ),
  "the undeclared field seen is dropped": warningsOf(StateMachine.make({
    ...base,
    state: Schema.NullOr(Card),
    initial: null,
    apply: (_, points) => ({ state: new Card({ points }), result: undefined })
  })),
  "3 adds to the state, but shrinks marks it": warningsOf(StateMachine.make({
    ...base,
    state: Schema.Array(Schema.Int),
    initial: [],
    shrinks: () => true,
    apply: (all, n) => ({ state: [...all, n], result: undefined })
  })),
  "3 passes isFullFor only because that throws RangeError": warningsOf(
    StateMachine.make({ ...sum, isFullFor: (n) => "x".repeat(-n) === "" })
  ),
  "the initial state doesn't fit the schema state": warningsOf(
    StateMachine.make({ ...sum, initial: NaN, apply: () => ({ state: 1, result: undefined }) })
  ),
  "the initial state of version 1 doesn't fit": warningsOf(StateMachine.upgrade(
    StateMachine.make({ ...sum, initial: NaN }),
    StateMachine.make({ ...sum, version: 2 })
  )),
  "the initial state of version 2 is larger than 1 MiB": warningsOf(StateMachine.make({
    ...base,
    version: 2,
    state: Schema.String,
    initial: "x".repeat(1 << 20),
    apply: () => ({ state: "", result: undefined })
  })),
  "version 2 has no number": warningsOf(StateMachine.upgrade(StateMachine.make(sum), StateMachine.make(sum)))
}

it.effect.each(Object.entries(mistakes))("warns once: %s", ([text, warnings]) =>
  Effect.map(warnings, (found) => {
    assert.lengthOf(found, 1)
    assert.include(found[0], text)
  }))

it.effect("warns of a command with a URL or a time zone, but not of an offset", () =>
  Effect.gen(function*() {
    const having = (part: Schema.Codec<unknown, unknown>) =>
      warningsOf(StateMachine.make({ ...sum, command: Schema.Union([Schema.Int, Schema.Struct({ part })]) }))
    for (const part of [Schema.URL, Schema.URLFromString, Schema.TimeZone, Schema.DateTimeZoned]) {
      assert.match((yield* having(part)).join(), /a command has a (URL|TimeZone|DateTimeZoned), which/)
    }
    assert.deepStrictEqual(yield* having(Schema.TimeZoneOffset), [])
  }))

it.effect("warns of nothing in a healthy machine or plain object, and restores Math", () =>
  Effect.gen(function*() {
    const { pow } = Math
    const typed = StateMachine.make({
      ...base,
      state: Schema.HashMap(Schema.Int, Schema.String),
      initial: HashMap.make([3, ""]),
      shrinks: () => true,
      apply: (all, n, { index }) => ({
        state: HashMap.set(all, n, `${index * Math.pow(10, n)}`),
        result: undefined,
        events: []
      })
    })
    const plain = { initial: { total: 0 }, apply: (state: { total: number }, n: number) => void (state.total += n) }
    assert.deepStrictEqual([yield* warningsOf(typed), yield* warningsOf(plain)], [[], []])
    assert.strictEqual(Math.pow, pow)
  }))

describe("a primaryKey", () => {
  const functionWarningsOf = Effect.fn(
    function*(schema: Schema.Top, items: unknown, keyOf: (payload: never) => string) {
      const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {})
      yield* Effect.addFinalizer(() => Effect.sync(() => warn.mockRestore()))
      const machine = release({ commands: [keyed("Pay", { items: schema }, keyOf as never)] })
      const command = () => ({ _tag: "Pay", order: "a", cents: 1, items })
      yield* Simulation.check(machine, items === undefined ? {} : { command }, {
        seeds: 1,
        size: 1,
        faultyMs: 100,
        commands: 0
      })
      return warn.mock.calls.map(([text]) => String(text)).filter((text) => !text.includes("has not tested"))
    },
    Effect.scoped
  )

  const Counts = Schema.Record(Schema.String, Schema.Int)
  const Names = Schema.ReadonlySet(Schema.String)
  class Cart extends Schema.Class<Cart>("Cart")({ counts: Counts, at: Schema.Date }) {}
  const counts = { a: 1, b: 2 }
  const at = new Date(5)
  const json = ({ items }: { items: unknown }) => JSON.stringify(items)
  const sorted = ({ items }: { items: Set<string> }) => [...items].toSorted((a, b) => a.localeCompare(b)).join()

  it.effect("is named in the failure if clients refuse its calls", () =>
    Effect.map(Effect.flip(functionWarningsOf(Counts, counts, json)), ({ message }) => {
      assert.include(message, "Possible cause: the primaryKey of Pay depends on the order")
    }))

  it.effect("is named in the failure if it always throws", () =>
    Effect.map(Effect.flip(functionWarningsOf(Schema.BigInt, 1n, json)), ({ message }) => {
      assert.match(message, /Possible cause: no call of Pay has a key: .*primaryKey of Pay throws TypeError: .*BigInt/)
    }))

  it.effect.each(
    [
      ["the fields of a class", Cart, new Cart({ counts: {}, at }), json],
      ["an array", Schema.Array(Schema.String), ["a", "b"], json],
      ["sorted entries", Names, new Set("ab"), sorted],
      ["sorted entries of derived commands", Names, undefined, sorted],
      ["a field beside a record", Counts, counts, ({ order }: { order: string }) => order]
    ] as const
  )(
    "warns of nothing for a key that is made from %s",
    ([, schema, items, keyOf]) =>
      Effect.map(functionWarningsOf(schema, items, keyOf), (found) => assert.deepStrictEqual(found, []))
  )
})

describe("older clients without an idempotency key", () => {
  const keyWarningsOf = Effect.fn(
    function*(machine: Release, previous?: Release, allowMissingKeys: Array<string> = []) {
      const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {})
      yield* Effect.addFinalizer(() => Effect.sync(() => warn.mockRestore()))
      const command = () => ({ _tag: "Tip", order: "a", cents: 1 })
      const options = {
        seeds: 1,
        size: 1,
        faultyMs: 100,
        commands: 0,
        ...previous && { previous: { machine: previous, command } }
      }
      yield* Simulation.check(machine, { command }, { ...options, allowMissingKeys })
      return warn.mock.calls.map(([text]) => String(text)).filter((text) => !text.includes("has not tested"))
    },
    Effect.scoped
  )

  const Tip = unkeyed("Tip")
  const before = release({ commands: [Tip, unkeyed("Pay")] })
  const after = release({ commands: [Tip, keyed("Pay")] })
  const added = following(before, { commands: [Tip, keyed("Pay")] })
  const renamed = (previous: Release, rename: () => string) =>
    following(previous, {
      commands: [Tip, keyed("Charge")],
      convert: (old) => Reflect.get(old, "_tag") === "Pay" ? { ...old, _tag: rename() } : old as never
    })

  it.effect.each(
    [
      ["version 1 call Pay", "an upgrade adds the key", added, undefined],
      ["version 1 call Pay", "its deployment is tested too", added, before],
      ["version 1 call Charge", "a conversion makes a keyed command", renamed(before, () => "Charge"), undefined],
      ["the previous program call Pay", "a release of the same version adds the key", after, before]
    ] as const
  )(
    "warns that clients of %s without one, if %s",
    ([text, , machine, previous]) =>
      Effect.map(keyWarningsOf(machine, previous), (found) => {
        assert.lengthOf(found, 1)
        assert.include(found[0], `clients of ${text} without an idempotency key, so a repeated call runs again. Let`)
      })
  )

  it.effect("warns only of the procedures that allowMissingKeys leaves out", () =>
    Effect.gen(function*() {
      assert.include((yield* keyWarningsOf(added, undefined, ["Tip"])).join(), `allowMissingKeys: ["Pay"]`)
      assert.deepStrictEqual(yield* keyWarningsOf(added, before, ["Pay"]), [])
    }))

  const refuse = (): never => {
    throw new Error("update this client")
  }

  it.effect.each(
    [
      ["the key stays", following(after, { commands: [Tip, keyed("Pay")] }), after],
      ["a keyed command is converted", renamed(after, () => "Charge"), undefined],
      ["the conversion refuses the command", renamed(before, refuse), undefined],
      ["a release adds a procedure with a key", after, release({ commands: [Tip] })],
      ["a version adds one", following(before, { commands: [Tip, unkeyed("Pay"), keyed("Charge")] }), undefined]
    ] as const
  )(
    "warns of nothing if %s",
    ([, machine, previous]) =>
      Effect.map(keyWarningsOf(machine, previous), (found) => assert.deepStrictEqual(found, []))
  )
})
