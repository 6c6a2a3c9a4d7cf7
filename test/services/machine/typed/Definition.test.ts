import { assert, expectTypeOf, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { reducer, upgrade } from "../../../../src/services/StateMachine.ts"
import { chainOf, conversionsTo, versionOf } from "./versions.ts"

const Total = reducer({
  command: Schema.Int,
  state: Schema.Struct({ total: Schema.Int }),
  initial: { total: 0 },
  apply: (state) => state
})

const Money = reducer({
  version: 2,
  command: Schema.TaggedUnion({ Add: { cents: Schema.Int }, Clear: {} }),
  state: Schema.Struct({ cents: Schema.Int, unit: Schema.Literals(["EUR", "USD"]) }),
  initial: { cents: 0, unit: "EUR" },
  apply: (state) => state
})

it("an upgrade has the types of its next version, and needs state if the states differ", () => {
  const both = upgrade(Total, Money, {
    state: ({ total }) => ({ cents: total, unit: "EUR" }),
    command: (cents) => ({ _tag: "Add", cents })
  })
  expectTypeOf(both).toEqualTypeOf(Money)
  assert.deepStrictEqual(both.reducer.initial, { cents: 0, unit: "EUR" })
  upgrade(Total, Money, {
    *state({ total }) {
      yield
      return { cents: total, unit: "EUR" }
    }
  })
  // @ts-expect-error The result lacks a field.
  upgrade(Total, Money, { state: ({ total }) => ({ cents: total }) })
  // @ts-expect-error The states differ.
  assert.throws(() => upgrade(Total, Money), /would lose.*total.*the function state/)
  // @ts-expect-error The states differ.
  assert.throws(() => upgrade(Total, Money, { state: undefined }), /would lose/)
})

it.each([
  ["two results of", () => upgrade(Total.layer as unknown as typeof Total, Total)],
  ["stat", () => upgrade(Total, Total, Object({ stat: String }))],
  ["command must be a function", () => upgrade(Total, Total, Object({ command: 1 }))],
  ["add \"version: 2\"", () => upgrade(Total, Total, { state: ({ total }) => ({ total: 100 * total }) })],
  ["add \"version: 3\"", () => upgrade(upgrade(Total, Total), Total, { command: (euros) => 100 * euros })],
  ["is an upgrade itself", () => upgrade(versionOf(1), chainOf(2, 3))],
  ["version 3 cannot follow version 1", () => upgrade(versionOf(1), versionOf(3))],
  ["fewer levels", () => upgrade(versionOf(1, { levels: [() => false] }), versionOf(2), conversionsTo(2))],
  ["version must be a whole number", () => versionOf(0)]
])("a wrong definition is refused: %s", (message, define) => {
  assert.throws(define, message)
})
