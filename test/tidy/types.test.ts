/** Finds the ways around the compiler that the linter's rule against `any` doesn't see. */
import { assert, describe, it } from "@effect/vitest"
import { assertNone, linesWhere, sources } from "./tree.ts"

const inCode = (pattern: RegExp) => (line: string) => !/^\s*(?:\/\/|\/?\*)/.test(line) && pattern.test(line)

describe("the source", () => {
  it("reads an unknown value through propertiesOf, because Object(value) has the type any", () => {
    const others = sources.filter((file) => file !== "src/support/Properties.ts")
    assertNone(linesWhere(others, inCode(/(?<![\w.])Object\(/)))
  })

  it("gets no further `as never`; give the value its type, or lower this count after removing one", () => {
    assert.strictEqual(linesWhere(sources, inCode(/\bas never\b/)).length, 41)
  })
})
