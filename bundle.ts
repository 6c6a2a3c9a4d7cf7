/**
 * Bundles the command line into `dist/main.js` and `dist/cli/chunks/`, because loading hundreds of
 * modules takes most of a short command's time. Programs import the separate modules, which stay in
 * `dist/` beside it. The short commands also get a script of their own, `dist/cli/short.cjs`.
 *
 * Also bundles the parts of `@effect/platform-node` that Titan uses into its own modules.
 */
import { globSync } from "node:fs"
import { isBuiltin } from "node:module"
import { join } from "node:path"
import process from "node:process"
import { build, type Plugin } from "rolldown"
import { checks, http, licenses } from "./bundlePlugins.ts"

const dist = join(import.meta.dirname, "dist")

await build({
  input: join(dist, "main.js"),
  platform: "node",
  logLevel: "warn",
  checks,
  plugins: [http, licenses("cli/licenses.txt")],
  output: {
    dir: dist,
    chunkFileNames: "cli/chunks/[name].js",
    comments: false,
    // Names stay, so that the stack trace of a defect can be read.
    minify: { mangle: false, compress: false, codegen: { removeWhitespace: true } }
  }
})

const lazyPrefix = "\0lazy:"

/** Returns a module of Node if its exports are an object. A few modules are functions. */
const objectModule = (source: string): object | undefined => {
  const loaded: unknown = isBuiltin(source) ? process.getBuiltinModule(source) : undefined
  return typeof loaded === "object" && loaded !== null ? loaded : undefined
}

/**
 * Loads modules of Node when they are first used. TLS and compression alone take a tenth of a short
 * command's time, and most commands don't use them.
 */
const lazyModules: Plugin = {
  name: "lazyModules",
  resolveId: (source) => objectModule(source) === undefined ? undefined : lazyPrefix + source.replace("node:", ""),
  load(id) {
    if (!id.startsWith(lazyPrefix)) return undefined
    const name = `node:${id.slice(lazyPrefix.length)}`
    const keys = Object.keys(objectModule(name) ?? {}).filter((key) => key !== "default")
    const code = `for (const key of ${JSON.stringify(keys)}) {
  Object.defineProperty(module.exports, key, { enumerable: true, get: () => process.getBuiltinModule("${name}")[key] })
}`
    return { code, moduleType: "js" }
  }
}

/** Fills the list of `OtherVariables.ts` with the settings of all subcommands. */
const otherVariables: Plugin = {
  name: "otherVariables",
  async load(id) {
    if (id !== join(dist, "cli/settings/OtherVariables.js")) return undefined
    const [{ loadAll }, { all }] = await Promise.all(
      ["Commands", "settings/Setting"].map((name) => import(join(dist, `cli/${name}.js`)))
    )
    await loadAll()
    return `export const variables = ${
      JSON.stringify(all().map(({ variable }: { readonly variable: string }) => variable))
    }`
  }
}

/** Writes other characters as escapes, because Node reads and keeps ASCII text faster. */
const ascii: Plugin = {
  name: "ascii",
  generateBundle(_, bundle) {
    for (const part of Object.values(bundle)) {
      if (part.type !== "chunk") continue
      part.code = part.code.replaceAll(
        /[^\0-\x7f]/g,
        (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`
      )
    }
  }
}

await build({
  input: join(dist, "cli/Short.js"),
  platform: "node",
  logLevel: "warn",
  checks,
  // Settings files need all subcommands, so the script never reads one.
  external: [/SettingsFile/],
  plugins: [lazyModules, otherVariables, ascii],
  // Native modules that `ws` would look for. The masks of this client are zero, so it needs none.
  transform: { define: { "process.env.WS_NO_BUFFER_UTIL": "true", "process.env.WS_NO_UTF_8_VALIDATE": "true" } },
  output: {
    file: join(dist, "cli/short.cjs"),
    format: "cjs",
    strict: true,
    codeSplitting: false,
    comments: false,
    minify: { mangle: false, compress: true, codegen: { removeWhitespace: true } }
  }
})

const platform = join(dist, "layers/http/platform")

// `@effect/platform-node` is no dependency, because npm would install a Redis client with it.
await build({
  input: globSync("*.js", { cwd: platform }).map((name) => join(platform, name)),
  platform: "node",
  logLevel: "warn",
  checks,
  external: [/^effect(?:\/|$)/, /^@effect\/platform-node-shared\//, /\/Undici\.js$/],
  treeshake: { moduleSideEffects: false },
  plugins: [licenses("licenses.txt")],
  output: { dir: platform, chunkFileNames: "chunks/[name].js", comments: { annotation: true, jsdoc: false } }
})
