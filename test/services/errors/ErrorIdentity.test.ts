import { assert, describe, it } from "@effect/vitest"
import { createRequire } from "node:module"
import * as Titan from "titan-raft"
import * as Promises from "titan-raft/promise"

/** Returns the error classes that a module or its namespaces export, by name. */
const errorsOf = (module: object): ReadonlyArray<readonly [string, typeof Error]> =>
  Object.entries(module).flatMap(([name, value]) =>
    value?.[Symbol.toStringTag] === "Module"
      ? errorsOf(value)
      : value?.prototype instanceof Error
      ? [[name, value] as const]
      : []
  )

describe("a public error", () => {
  it("is an instance of its class in another copy of Titan, and of no other class", { tags: "slow" }, () => {
    // In tests, the name of the package leads to `src`.
    const load = createRequire(import.meta.url)
    const built = [load("../../../dist/index.js"), load("../../../dist/promise.js")].flatMap(errorsOf)
    // Only tests of the algorithm throw `BrokenPromise`.
    const classes = new Map([Titan, Promises].flatMap(errorsOf).filter(([name]) => name !== "BrokenPromise"))
    assert.isAbove(classes.size, 40)
    for (const [name, errorClass] of classes) {
      const matching = built.filter(([, other]) => Object.create(errorClass.prototype) instanceof other)
      assert.deepStrictEqual([...new Set(matching.map(([, other]) => other.name))], [name])
      assert.isFalse(matching.some(([, other]) => other === errorClass))
    }
  })

  it("is no instance of a program's subclass", () => {
    class BadAddress extends Promises.Unrecoverable {}
    const values = [new BadAddress(), new Promises.Unrecoverable(), new Error(), null, "Unrecoverable"]
    assert.deepStrictEqual(values.map((value) => value instanceof BadAddress), [true, false, false, false, false])
    assert.deepStrictEqual(
      values.map((value) => value instanceof Promises.Unrecoverable),
      [true, true, false, false, false]
    )
  })
})
