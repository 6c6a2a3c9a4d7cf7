import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { runInThisContext } from "node:vm"
import { Machine, StateMachine } from "../../../../src/index.ts"
import { normalized, textOf } from "../../../../src/services/machine/guards/HandlerMarks.ts"

it.each([
  ["comments and line breaks", "(a) => { return a + 1 }", "(a) => {\n  // one more\n  return a /* b */ + 1;\n}"],
  ["quotes and trailing commas", "(a) => f('x', [a])", "(a) => f(\"x\", [a,],)"],
  ["parentheses around a parameter, and separators in a number", "a => a * 60_000", "(a) => a * 60000"],
  ["Rollup's numbers", "({ cents }) => fee(cents)", "({ cents: cents$2 }) => fee$1(cents$2)"],
  ["a minifier's names", "(e,{net:t})=>Xa(e+t)", "(n,{net:r})=>b$(n+r)"],
  ["spaces in an expression of a template", "(a) => `x ${f(a)}`", "(a) => `x ${ f( a ) }`"]
])("the hashed text of a handler doesn't depend on %s", (_, first, second) => {
  assert.strictEqual(normalized(first), normalized(second))
})

it.each([
  ["a number", "(a) => a + 1", "(a) => a + 2"],
  ["a short name", "(a) => fee(a)", "(a) => tax(a)"],
  ["a numbered function", "(a) => fee(a)", "(a) => fee2(a)"],
  ["a short name in code without spaces", "a=>min(a,1)", "a=>max(a,1)"],
  ["a short field", "(e,{net:t})=>e+t", "(e,{tax:t})=>e+t"],
  ["a numbered constant", "(a) => a * RATE_2030", "(a) => a * RATE_2031"],
  ["two numbered variables", "(sum1, sum2) => sum1 - sum2", "(sum1, sum2) => sum2 - sum1"],
  ["a space in a template", "(a) => `${a} b`", "(a) => `${a}b`"],
  ["the code after a URL", "(a) => [`https://${a}`, 1]", "(a) => [`https://${a}`, 2]"],
  ["the code after a pattern", "(a) => /\\/\\//.test(a) ? 1 : 2", "(a) => /\\/\\//.test(a) ? 2 : 1"]
])("an edit of %s changes the hashed text", (_, first, second) => {
  assert.notStrictEqual(normalized(first), normalized(second))
})

it("the hash of a handler stays the same as in stored logs", () => {
  const Pay = {
    toString: () => "(total, { cents }) => Result.succeed({ state: total + cents, result: `${cents} paid` })"
  }
  assert.strictEqual(textOf({ Pay }).marks().get("Pay")?.own, "7f676380")
})

it("sameHandlers must have the form that a refusal prints", () => {
  for (const same of [["Pay"], "Pay 1a2b3c4d = 5e6f7a8b", true]) {
    assert.throws(() => textOf({}, same), "sameHandlers needs the list")
  }
})

const counter = { command: Schema.Int, state: Schema.Int, initial: 0, apply: (total: number) => total }
const rest = { result: Schema.Void, query: Schema.Void, answer: Schema.Void, respond: () => {} }
const Bell = Machine.make("bell", { commands: [Rpc.make("Ring")], queries: [Rpc.make("Rings")] })

it.effect.each(
  [
    ["reducer", StateMachine.reducer, counter],
    ["make", StateMachine.make, { ...counter, ...rest }],
    ["implement", Bell.implement({ state: Schema.Int, initial: 0 }), { Ring: Result.succeed, Rings: Result.succeed }]
  ] as const
)("a server refuses a machine whose call of %s lacks strict mode", ([, define, options]) =>
  Effect.gen(function*() {
    const started = (directive: string) => {
      const call = runInThisContext(`${directive} (define, options) => define(options)`)
      const { layer } = call(define, options) as StateMachine.Machine<0, 0, 0, 0, 0>
      return Effect.catchDefect(
        Effect.provide(Effect.succeed("started"), layer),
        (defect) => Effect.succeed(`${defect}`)
      )
    }
    assert.include(yield* started(""), "lacks strict mode")
    assert.strictEqual(yield* started("'use strict';"), "started")
  }))
