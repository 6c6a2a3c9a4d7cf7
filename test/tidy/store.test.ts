/** Keeps the protocols and the options of the store in few places. */
import { assert, describe, it } from "@effect/vitest"
import * as Options from "../../src/layers/kv/model/OperationOptions.ts"
import { importsWithin, sources, withoutDocstrings } from "./tree.ts"

/** These files use an option for their own purpose, as a user's program would. */
const callers = new Set(["src/features/effect-cluster/RunnerRegistry.ts", "src/ui/dashboard/keys/StoreRequests.ts"])

const texts = sources.filter((file) => !callers.has(file)).map((file) => ({ file, text: withoutDocstrings(file) }))

/** Returns the files that have the name of an option in one of its spellings. */
const filesNaming = ([name, { parameter }]: readonly [string, Options.Option]): ReadonlyArray<string> =>
  texts.filter(({ text }) => text.includes(name) || text.includes(parameter)).map(({ file }) => file)

describe("the store", () => {
  it("hides its fast path from all other code but KeyValueProtocol", () => {
    const importers = [...importsWithin(sources)]
      .filter(([file, imports]) =>
        !file.startsWith("src/layers/kv/") && imports.some((to) => to.includes("/kv/fast-path/"))
      )
      .map(([file]) => file)
    assert.deepStrictEqual(importers, ["src/features/KeyValueProtocol.ts"])
  })

  // Many files use words such as `limit` for their own purposes. But a file that passes on options
  // one by one must name all of them, so the rarest one counts the files that a new option touches.
  for (const operation of ["range", "put"] as const) {
    it(`needs at most 5 files for a new option of a ${operation}`, () => {
      const [rarest = []] = Object.entries(Options[operation]).map(filesNaming).toSorted((a, b) => a.length - b.length)
      assert.isAtMost(rarest.length, 5, rarest.join(", "))
    })
  }
})
