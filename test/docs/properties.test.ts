/** Checks the tables that lead from Raft's properties and from operators' actions to tests. */
import { assert, it } from "@effect/vitest"
import { assertNone, files, read } from "../tidy/tree.ts"
import { long } from "../verify/parts.ts"

const [, rows = [], actions = []] = read("docs/PROOF.md").split(/^## /m).map((section) =>
  section.split("\n").filter((line) => line.startsWith("|")).slice(2)
)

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

it("each action of an operator names a check, and its test exists", () => {
  assert.isAbove(actions.length, 20)
  assertNone(actions.filter((row) => {
    const [, title, test = ""] = /\[([^[]+)\]\(\.\.\/(test\/[^)]+)\) \|$/.exec(row) ?? []
    return title === undefined ? row.endsWith("| | |") : !files.includes(test) || !read(test).includes(title)
  }))
})
