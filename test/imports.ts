/** Finds the modules of the project that a module loads, without running it. */
import { existsSync, readFileSync } from "node:fs"
import { dirname, join, resolve } from "node:path"

export const root = resolve(import.meta.dirname, "..")

export const read = (file: string): string => readFileSync(join(root, file), "utf8")

/** Returns a file without its docstrings, because their examples are programs of users. */
export const withoutDocstrings = (file: string): string =>
  read(file).replaceAll(/^ *(?:\/\*\*|\*\/|\*(?= |$)).*\n/gm, "")

/** Returns a function that computes its result once for each key. */
export const memoized = <A>(compute: (key: string) => A): (key: string) => A => {
  const results = new Map<string, A>()
  return (key) => {
    if (!results.has(key)) results.set(key, compute(key))
    return results.get(key) as A
  }
}

const statementsOf = (file: string) =>
  [
    ...withoutDocstrings(file).matchAll(
      /^(?:import|export)\s(type\s)?[^"=]*?from "([^"]+)"|^import "([^"]+)"|\bimport\(\s*"([^"]+)"\s*\)/gms
    )
  ].map((match) => ({ isType: match[1] !== undefined, specifier: match[2] ?? match[3] ?? match[4] ?? "" }))

/** Returns the module specifiers that a file imports, including types. */
export const importsOf = (file: string): ReadonlyArray<string> => statementsOf(file).map(({ specifier }) => specifier)

const exported: Record<string, { readonly "titan-source"?: string }> = JSON.parse(read("package.json")).exports

const targetsOf = memoized((file) =>
  !/\.(?:tsx?|m?js)$/.test(file) || !existsSync(join(root, file))
    ? []
    : statementsOf(file).filter(({ isType }) => !isType).flatMap(({ specifier }) => {
      if (specifier.startsWith(".")) return join(dirname(file), specifier)
      const source = exported[specifier.replace(/^titan-raft/, ".")]?.["titan-source"]
      return source === undefined ? [] : join(source)
    })
)

/** Returns a module and all that it may load, even deleted ones. Paths begin at the root. */
export const loadedBy = memoized((file): ReadonlySet<string> => {
  const found = new Set([file])
  for (const next of found) {
    for (const target of targetsOf(next)) found.add(target)
  }
  return found
})
