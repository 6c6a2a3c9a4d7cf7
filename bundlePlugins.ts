/** Options and plugins of Rolldown that several bundles share. */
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

const httpId = "\0node:http"

/**
 * Loads `node:http` without `import`, which reads every export and so makes Node load its
 * implementation of fetch. That takes as long as the rest of Node, and Titan doesn't use it.
 */
export const http: Plugin = {
  name: "http",
  resolveId: (source, _, { kind }) => source === "node:http" && kind === "import-statement" ? httpId : undefined,
  load(id) {
    if (id !== httpId) return undefined
    const properties = Object.entries(Object.getOwnPropertyDescriptors(process.getBuiltinModule("node:http")))
    const names = properties.flatMap(([name, { value }]) => value === undefined ? [] : [name])
    return `const http = process.getBuiltinModule("node:http")
export const { ${names.join(", ")} } = http
export default http`
  }
}
