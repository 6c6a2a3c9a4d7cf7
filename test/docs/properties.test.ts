/** Checks the table that leads from each property of Raft to its code and its test. */
import { assert, it } from "@effect/vitest"
import { assertNone, files, read } from "../tidy/tree.ts"
import { long } from "../verify/parts.ts"

const [, section = ""] = read("docs/PROOF.md").split(/^## /m)
const rows = section.split("\n").filter((line) => line.startsWith("|")).slice(2)

/** Returns true if a part of `npm run verify` or the page of benchmarks has this command. */
const isCommand = (title: string, page: string): boolean =>
  long.some(({ name }) => title === `\`npm run verify -- ${name}\``)
  || (page === "bench/README.md" && read(page).includes(title))

it("each property of Raft names a source file, and a test by its title or its command", () => {
  assert.isAbove(rows.length, 20)
  assertNone(rows.filter((row) => {
    const [, source = "", title = "", test = ""] = /\(\.\.\/(src\/\S+)\) \| \[(.+)\]\(\.\.\/([^#)]+)/.exec(row) ?? []
    if (!files.includes(source) || !files.includes(test)) return true
    if (title.startsWith("`")) return !isCommand(title, test)
    return !read(test).split(/\b(?:it|describe)[\w.]*(?:\(\[.*\]\))?\(\s*"/).some((text) => text.startsWith(title))
  }))
})
