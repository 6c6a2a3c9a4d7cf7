/**
 * The files of the project and their imports, for the tests of its structure.
 */
import { assert } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import { existsSync } from "node:fs"
import { dirname, join, relative, resolve } from "node:path"
import { importsOf, read, root, withoutDocstrings } from "../imports.ts"

export { importsOf, read, root, withoutDocstrings }

/**
 * Files of the project: tracked, or new and not ignored. Outside of a checkout the list is empty.
 */
export const files = execFileSync("git", ["ls-files", "--cached", "--others", "--exclude-standard"], {
  cwd: root,
  encoding: "utf8"
})
  .split("\n")
  .filter((file) => file !== "" && existsSync(join(root, file)))

export const code = files.filter((file) => /\.(?:ts|tsx|mts)$/.test(file))
export const sources = code.filter((file) => file.startsWith("src/"))

export const assertNone = (findings: ReadonlyArray<string>) => assert.deepStrictEqual(findings, [])

export const linesWhere = (paths: ReadonlyArray<string>, isFound: (line: string, file: string) => boolean) =>
  paths.flatMap((file) =>
    read(file).split("\n").flatMap((line, i) =>
      isFound(line, file) ? [`${file}:${i + 1} ${line.trim().slice(0, 100)}`] : []
    )
  )

export const targetOf = (file: string, specifier: string): string =>
  relative(root, resolve(root, dirname(file), specifier))

export const importsWithin = (files: ReadonlyArray<string>): ReadonlyMap<string, ReadonlyArray<string>> =>
  new Map(
    files.map((file) => [
      file,
      importsOf(file).filter((name) => name.startsWith(".")).map((name) => targetOf(file, name))
    ])
  )

export const reaches = (graph: ReadonlyMap<string, ReadonlyArray<string>>, from: string, to: string): boolean => {
  const seen = new Set<string>()
  const open = [...graph.get(from) ?? []]
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    if (next === to) return true
    if (seen.has(next)) continue
    seen.add(next)
    open.push(...graph.get(next) ?? [])
  }
  return false
}
