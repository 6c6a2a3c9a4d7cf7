import { assert, it } from "@effect/vitest"
import { Rpc } from "effect/rpc"
import { marksOf, normalized } from "../../../src/services/procedures/HandlerMarks.ts"

it.each([
  ["comments and line breaks", "(a) => { return a + 1 }", "(a) => {\n  // one more\n  return a /* b */ + 1;\n}"],
  ["quotes and trailing commas", "(a) => f('x', [a])", "(a) => f(\"x\", [a,],)"],
  ["a bundler's numbers", "({ cents }) => succeed(cents)", "({ cents: cents2 }) => succeed12(cents2)"],
  ["Rollup's numbers", "(a) => fee(a)", "(a) => fee$1(a)"],
  ["a minifier's names", "(e,{net:t})=>Xa(e+t)", "(n,{net:r})=>b0$(n+r)"],
  ["spaces in an expression of a template", "(a) => `x ${f(a)}`", "(a) => `x ${ f( a ) }`"]
])("the text of a handler doesn't depend on %s", (_, first, second) => {
  assert.strictEqual(normalized(first), normalized(second))
})

it.each([
  ["a number", "(a) => a + 1", "(a) => a + 2"],
  ["a short name", "(a) => fee(a)", "(a) => tax(a)"],
  ["a short field", "(e,{net:t})=>e+t", "(e,{tax:t})=>e+t"],
  ["a numbered constant", "(a) => a * RATE_2030", "(a) => a * RATE_2031"],
  ["two numbered variables", "(sum1, sum2) => sum1 - sum2", "(sum1, sum2) => sum2 - sum1"],
  ["a space in a template", "(a) => `${a} b`", "(a) => `${a}b`"],
  ["the code after a URL", "(a) => [`https://${a}`, 1]", "(a) => [`https://${a}`, 2]"],
  ["the code after a pattern", "(a) => /\\/\\//.test(a) ? 1 : 2", "(a) => /\\/\\//.test(a) ? 2 : 1"]
])("an edit of %s changes it", (_, first, second) => {
  assert.notStrictEqual(normalized(first), normalized(second))
})

it("a mark stays as logs have stored it", () => {
  const Pay = {
    toString: () => "(total, { cents }) => Result.succeed({ state: total + cents, result: `${cents} paid` })"
  }
  assert.strictEqual(marksOf([Rpc.make("Pay")], { Pay }).get("Pay")?.own, "7f676380")
})

it("sameHandlers must have the form that a refusal prints", () => {
  for (const same of [["Pay"], "Pay 1a2b3c4d = 5e6f7a8b", true]) {
    assert.throws(() => marksOf([], {}, same), "sameHandlers needs the list")
  }
})
