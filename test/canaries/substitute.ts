/**
 * Inserts the bug of the canary that `TITAN_CANARY` names when its module is loaded. No file
 * changes, and the shipped code does not know about canaries.
 *
 * ```sh
 * TITAN_CANARY=V3a node --import ./test/canaries/substitute.ts program.ts
 * ```
 */
import { registerHooks } from "node:module"
import { join, resolve } from "node:path"
import { fileURLToPath } from "node:url"
import { getEnvironmentData, isMainThread, setEnvironmentData } from "node:worker_threads"
import { byId, type Canary } from "./canaries.ts"

export const root = resolve(import.meta.dirname, "../..")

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

export const chosen = named === undefined ? undefined : byId(named)
if (named !== undefined && chosen === undefined) throw new Error(`unknown canary ${named}`)

/** Vitest runs the tests in another thread, so the threads share the memory of this flag. */
const flagName = "titan/canary is loaded"
if (isMainThread) setEnvironmentData(flagName, new Uint8Array(new SharedArrayBuffer(1)))
const isLoaded = getEnvironmentData(flagName) as Uint8Array

/** Returns whether the bug was loaded. A canary whose module is never loaded proves nothing. */
export const wasLoaded = (): boolean => isLoaded[0] === 1

/** Returns the source of `path` with the bug, or `undefined` if the bug is in another file. */
const sourceFor = (path: string, source: string): string | undefined => {
  if (chosen === undefined || path !== join(root, chosen.file)) return undefined
  const changed = substituted(chosen, source)
  isLoaded[0] = 1
  return changed
}

if (chosen !== undefined) {
  registerHooks({
    load: (url, context, nextLoad) => {
      const loaded = nextLoad(url, context)
      if (!url.startsWith("file:") || loaded.source === undefined) return loaded
      const changed = sourceFor(fileURLToPath(url), String(loaded.source))
      return changed === undefined ? loaded : { ...loaded, source: changed }
    }
  })
}
