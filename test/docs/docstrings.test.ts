/**
 * Every public export and module must have a docstring with its purpose and version.
 */
import { assert, describe, it } from "@effect/vitest"
import * as PublicExports from "./PublicExports.ts"

const modules = PublicExports.publicModules()
const exports = modules.flatMap(PublicExports.exportsOf)

/** Directories in which every function, layer and service needs an example. */
const shown = ["src/"]

/** Categories without examples, because the examples of other exports in their modules use them. */
const read = new Set(["models", "options", "schemas", "constants", "errors", "conditions", "operations"])

/** Returns the missing parts of a docstring: a first sentence or tags. */
const lacks = (docstring: string, tags: ReadonlyArray<string>): ReadonlyArray<string> => [
  ...(/^\/\*\*\n \* [A-Z0-9`]/.test(docstring) ? [] : ["a first sentence"]),
  ...tags.filter((tag) => !new RegExp(`^ \\* ${tag} [\\w.]+`, "m").test(docstring))
]

describe("the public API", () => {
  it("is found, including re-exports", () => {
    const names = exports.map(({ file, name }) => `${file} ${name}`)
    assert.includeMembers(names, [
      "src/services/RaftNode.ts layer",
      "src/services/errors/RaftErrors.ts NotLeader",
      "src/layers/storage/MemoryDisk.ts makeDisk",
      "src/testing/TestCluster.ts make"
    ])
  })

  it("describes every export, with its category and version", () => {
    const findings = exports.map(({ docstring, file, line, name }) => ({
      place: `${file}:${line} ${name}`,
      lacking: lacks(docstring, ["@category", "@since"])
    }))
    assert.deepStrictEqual(findings.filter(({ lacking }) => lacking.length > 0), [])
  })

  it("has an example for every function, layer and service", () => {
    const used = exports.filter(({ docstring, file }) =>
      shown.some((folder) => file.startsWith(folder)) && !read.has(/^ \* @category (.+)$/m.exec(docstring)?.[1] ?? "")
    )
    assert.isAbove(used.length, 40)
    const findings = used.filter(({ docstring }) => !/^ \* \*\*Example\*\* \(.+\)\n \*\n \* ```ts/m.test(docstring))
    assert.deepStrictEqual([...new Set(findings.map(({ file, line, name }) => `${file}:${line} ${name}`))], [])
  })

  it("describes every module", () => {
    const findings = modules.map((file) => ({ file, lacking: lacks(PublicExports.headerOf(file), ["@since"]) }))
    assert.deepStrictEqual(findings.filter(({ lacking }) => lacking.length > 0), [])
  })
})
