/**
 * Inserts the bug of a canary when its module is loaded. No file changes, and the shipped code does
 * not know about canaries.
 *
 * One process can try many canaries. Each gets its own copy of the changed module and of the
 * modules that import it, and shares all others. `TITAN_CANARY` puts a bug into a whole program:
 *
 * ```sh
 * TITAN_CANARY=V3a node --import ./test/canaries/substitute.ts test/simulation/main.ts --seed 1
 * ```
 */
import { registerHooks, stripTypeScriptTypes } from "node:module"
import { join, relative } from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { loadedBy, memoized, read, root } from "../imports.ts"
import { byId, type Canary } from "./canaries.ts"

/** Returns how often `find` occurs in `source`. A canary is stale unless that is exactly once. */
export const occurrences = ({ find }: Canary, source: string): number => source.split(find).length - 1

/** Returns `source` with the bug in it. */
export const substituted = (canary: Canary, source: string): string => {
  const count = occurrences(canary, source)
  if (count !== 1) {
    throw new Error(`canary ${canary.id} is stale: ${canary.file} contains its text ${count} times instead of once`)
  }
  return source.split(canary.find).join(canary.replace)
}

const named = process.env["TITAN_CANARY"]
if (named !== undefined && byId(named) === undefined) throw new Error(`unknown canary ${named}`)

const loaded = new Set<string>()

/** Returns whether the bug was loaded. A canary whose module is never loaded proves nothing. */
export const wasLoaded = ({ id }: Canary): boolean => loaded.has(id)

const isOurs = (url: string): boolean => url.startsWith("file:") && !url.includes("/node_modules/")

const fileOf = (url: string): string => relative(root, fileURLToPath(url))

const canaryOf = memoized(byId)

const stripped = memoized((file) => stripTypeScriptTypes(read(file)))

/** The URLs of earlier imports, because Node's search for a module takes longer than its start. */
const resolved = new Map<string, string>()

/**
 * Call this once in a process, before it imports a copy. With `copiesAll`, copies share none of the
 * project's modules, which a module needs if it registers itself in another one.
 */
export const enable = (copiesAll = false): void =>
  void registerHooks({
    resolve: (specifier, context, next) => {
      if (!context.parentURL?.includes("?copy=")) return next(specifier, context)
      const { pathname, search, searchParams } = new URL(context.parentURL)
      const key = `${pathname} ${specifier}`
      const url = resolved.get(key) ?? next(specifier, context).url
      resolved.set(key, url)
      const isCopied = isOurs(url) && (copiesAll || loadedBy(fileOf(url)).has(searchParams.get("copy") ?? ""))
      return { url: isCopied ? url + search : url, shortCircuit: true }
    },
    load: (url, context, next) => {
      if (!isOurs(url) || !fileOf(url).endsWith(".ts")) return next(url, context)
      const file = fileOf(url)
      const canary = canaryOf(new URL(url).searchParams.get("canary") ?? named ?? "")
      if (canary?.file !== file) return { format: "module", source: stripped(file), shortCircuit: true }
      loaded.add(canary.id)
      return { format: "module", source: stripTypeScriptTypes(substituted(canary, read(file))), shortCircuit: true }
    }
  })

if (named !== undefined) enable()

const copyOf = (entry: string, { file }: Canary): string => `${pathToFileURL(join(root, entry)).href}?copy=${file}`

export const importWithBug = <A>(entry: string, canary: Canary): Promise<A> =>
  import(`${copyOf(entry, canary)}&canary=${canary.id}`)

/** Copies the same modules as `importWithBug`, which shows whether copying alone breaks a test. */
export const importWithoutBug = <A>(entry: string, canary: Canary): Promise<A> =>
  import(`${copyOf(entry, canary)}#${canary.id}`)
