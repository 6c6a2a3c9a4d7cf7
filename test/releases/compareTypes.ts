/** Loads the sources of two versions of Titan into one compiler, and compares their exports. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { API, type Project, type Symbol } from "typescript/sync"
import { TypeChanges } from "./TypeChanges.ts"

const root = resolve(import.meta.dirname, "../..")

/** Returns the source file of each path that programs can import. */
const modulesIn = (directory: string): ReadonlyMap<string, string> => {
  const { exports }: { readonly exports: Record<string, string | Record<string, string>> } = JSON.parse(
    readFileSync(join(directory, "package.json"), "utf8")
  )
  return new Map(
    Object.entries(exports).flatMap(([path, target]) => {
      const source = typeof target === "string" ? undefined : target["titan-source"]
      return source === undefined ? [] : [[path.slice(2) || "index", join(directory, source)]]
    })
  )
}

const moduleOf = ({ checker, program }: Project, path: string): Symbol => {
  const file = program.getSourceFile(path)
  const symbol = file && checker.getSymbolAtLocation(file)
  if (symbol === undefined) throw new Error(`${path} is no module`)
  return symbol
}

/**
 * Returns the changes that break programs which were written for the package in `released`. Both
 * directories have `package.json` and the sources.
 */
export const compareTypes = (
  released: string,
  current: string,
  madeByTitan: ReadonlySet<string>
): ReadonlyArray<string> => {
  const old = modulesIn(released)
  const now = modulesIn(current)
  const cwd = mkdtempSync(join(tmpdir(), "titan-types-"))
  const config = join(cwd, "tsconfig.json")
  const compilerOptions = { rootDir: "/", typeRoots: [join(root, "node_modules/@types")], plugins: [] }
  const files = [...old.values(), ...now.values()]
  writeFileSync(config, JSON.stringify({ extends: join(root, "tsconfig.json"), compilerOptions, files, include: [] }))
  const api = new API({ cwd })
  try {
    const project = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config)
    if (project === undefined) throw new Error(`the compiler has not opened ${config}`)
    const changes = new TypeChanges(project.checker, madeByTitan)
    for (const [name, file] of old) {
      const same = now.get(name)
      if (same === undefined) changes.found.add(`${name} is gone`)
      else changes.modules(moduleOf(project, file), moduleOf(project, same), name)
    }
    return [...changes.found].toSorted()
  } finally {
    api.close()
    rmSync(cwd, { recursive: true, force: true })
  }
}
