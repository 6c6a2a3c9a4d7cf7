/** Options and plugins of Rolldown that several bundles share. */
import { existsSync, readFileSync } from "node:fs"
import { isBuiltin } from "node:module"
import { join } from "node:path"
import process from "node:process"
import type { Plugin } from "rolldown"
import { licensesOf } from "./bundleLicenses.ts"

/** Rolldown would warn that the plugins take most of the time, which they always do here. */
export const checks = { bundlerTimings: false }

/** Writes the licenses of the bundled packages to a file. */
export const licenses = (fileName: string): Plugin => ({
  name: "licenses",
  generateBundle(_, bundle) {
    const ids = Object.values(bundle).flatMap((part) => part.type === "chunk" ? part.moduleIds : [])
    this.emitFile({ type: "asset", fileName, source: licensesOf(ids) })
  }
})

const dist = join(import.meta.dirname, "../dist")

/** Maps Titan's code to `src`. Other code has no map, because the package lacks its sources. */
export const sourceMaps: Plugin = {
  name: "sourceMaps",
  load(id) {
    if (!existsSync(id)) return undefined
    const isMapped = id.startsWith(dist) && existsSync(`${id}.map`)
    return { code: readFileSync(id, "utf8"), map: isMapped ? readFileSync(`${id}.map`, "utf8") : { mappings: "" } }
  }
}

/** The options for the output of a bundle with `sourceMaps`. The package has `src` itself. */
export const withMap = { sourcemap: true, sourcemapExcludeSources: true }

const builtinPrefix = "\0builtin:"

/** The modules of Node that take milliseconds to load. */
const slowModules =
  /^(?:child_process|crypto|dns|http|https|net|os|perf_hooks|readline|stream\/web|tls|v8|zlib)(?:\/|$)/

/**
 * Loads the slow modules of Node when they are first used. TLS alone takes as long as the start of
 * Node, and most programs don't use it.
 *
 * Also replaces `require`, which is missing if a program bundles the result as an ES module.
 */
export const lazyModules: Plugin = {
  name: "lazyModules",
  resolveId(source, _, { kind }) {
    const name = source.replace("node:", "")
    return isBuiltin(source) && (slowModules.test(name) || kind === "require-call") ? builtinPrefix + name : undefined
  },
  load(id) {
    if (!id.startsWith(builtinPrefix)) return undefined
    const name = id.slice(builtinPrefix.length)
    const loaded = `process.getBuiltinModule("node:${name}")`
    if (!slowModules.test(name)) return { code: `module.exports = ${loaded}`, moduleType: "js" }
    const keys = Object.keys(process.getBuiltinModule(name) ?? {})
    const code = `let loaded
for (const key of ${JSON.stringify(keys)}) {
  Object.defineProperty(module.exports, key, { enumerable: true, get: () => (loaded ??= ${loaded})[key] })
}`
    return { code, moduleType: "js" }
  }
}

/** Keeps `ws` from looking for native modules. Titan's masks are zero, so it needs none. */
export const withoutNativeMasks = {
  define: { "process.env.WS_NO_BUFFER_UTIL": "true", "process.env.WS_NO_UTF_8_VALIDATE": "true" }
}
