/**
 * The files and subfolders of each folder import each other in one direction. A subfolder counts as
 * one part, with everything below it.
 */
import { assert, describe, it } from "@effect/vitest"
import { assertNone, importsWithin, reaches, sources } from "./tree.ts"

/**
 * Returns the file or folder that holds `file`, in the deepest folder that also holds `other`.
 */
const partOf = (file: string, other: string): string => {
  const names = file.split("/")
  const otherNames = other.split("/")
  return names.slice(0, names.findIndex((name, i) => name !== otherNames[i]) + 1).join("/")
}

/** Returns the imports that belong to a cycle between the parts of a folder. */
const importsInCycles = (modules: ReadonlyMap<string, ReadonlyArray<string>>): ReadonlyArray<string> => {
  const imports = [...modules].flatMap(([file, targets]) =>
    targets.map((target) => ({ file, target, from: partOf(file, target), to: partOf(target, file) }))
  )
  const parts = new Map<string, Array<string>>()
  for (const { from, to } of imports) parts.set(from, [...parts.get(from) ?? [], to])
  return imports.filter(({ from, to }) => reaches(parts, to, from))
    .map(({ file, target }) => `${file} imports ${target}`)
}

describe("folders import in one direction", () => {
  const check = (modules: Record<string, ReadonlyArray<string>>) => importsInCycles(new Map(Object.entries(modules)))

  it("the check finds cycles of files, of folders, and of a file and a folder", () => {
    assert.lengthOf(check({ "A": ["B"], "B": ["A"] }), 2)
    assert.lengthOf(check({ "a/A": ["b/A"], "b/B": ["c/A"], "c/deep/B": ["a/B"] }), 3)
    assert.lengthOf(check({ "A": ["b/A"], "b/B": ["A"] }), 2)
  })

  it("a subfolder may stand between two files of its folder", () => {
    assertNone(check({ "Top": ["b/A"], "b/A": ["Bottom"] }))
  })

  it("no files or folders of src import each other, types included", () => {
    assertNone(importsInCycles(importsWithin(sources)))
  })
})
