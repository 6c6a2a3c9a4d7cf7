/** Checks the table that leads from each property of Raft to its code and its test. */
import { assert, it } from "@effect/vitest"
import { assertNone, files, read } from "../tidy/tree.ts"

const [, section = ""] = read("docs/PROOF.md").split(/^## /m)
const rows = section.split("\n").filter((line) => line.startsWith("|")).slice(2)

it("each property of Raft names a source file, and a test by its title", () => {
  assert.isAbove(rows.length, 20)
  assertNone(rows.filter((row) => {
    const [, source = "", title = "", test = ""] = /\(\.\.\/(src\/\S+)\) \| \[(.+)\]\(\.\.\/(\S+)\) \|$/.exec(row) ?? []
    if (!files.includes(source) || !files.includes(test)) return true
    return !read(test).split(/\b(?:it|describe)[\w.]*\(\s*"/).some((text) => text.startsWith(title))
  }))
})
