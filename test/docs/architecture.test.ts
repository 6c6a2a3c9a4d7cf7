/** Checks the section "Which file" of the architecture against `src`. */
import { assert, describe, it } from "@effect/vitest"
import { existsSync, globSync } from "node:fs"
import { dirname, join } from "node:path"
import { pageOf, root } from "./Pages.ts"

const src = join(root, "src")

/** Returns the paths without their extensions. A row without a folder continues the one above. */
const namedFiles = (): ReadonlyArray<string> => {
  const section = pageOf("docs/ARCHITECTURE.md").text.split("\n## Which file\n")[1] ?? ""
  const paths: Array<string> = []
  let folder = ""
  for (const [, first, files = ""] of section.matchAll(/^\| (?:`(\S+)` )?\| (.*) \|$/gm)) {
    folder = first ?? folder
    for (const [, name = ""] of files.matchAll(/`(\w+)`/g)) paths.push(join(folder, name))
  }
  return paths
}

const exists = (path: string): boolean => [".ts", ".tsx"].some((extension) => existsSync(join(src, path + extension)))

describe("the architecture", () => {
  it("names only files that exist", () => {
    assert.deepStrictEqual(namedFiles().filter((path) => !exists(path)), [])
  })

  it("has a row for every folder with ten files or more", () => {
    const listed = new Set(namedFiles().map(dirname))
    const unlisted = globSync("**/*.{ts,tsx}", { cwd: src }).map(dirname).filter((folder) => !listed.has(folder))
    const isLarge = (folder: string) => unlisted.filter((other) => other === folder).length >= 10
    assert.deepStrictEqual([...new Set(unlisted)].filter(isLarge), [])
  })
})
