/**
 * Bundles `titan-raft/promise` with a copy of Effect, so that programs start fast and need no other
 * package. The code stays readable and has source maps, because it appears in the stack traces of
 * programs. It is made of plain modules, because programs may bundle it again.
 */
import { join } from "node:path"
import { build } from "rolldown"
import { checks, lazyModules, licenses, sourceMaps, withMap, withoutNativeMasks } from "./bundlePlugins.ts"

const dist = join(import.meta.dirname, "../dist")

/**
 * The server, with the parts that it imports at the first request for the dashboard, metrics or
 * SQL. Another version may have replaced the package by then. The databases themselves load at the
 * start of a server that has some.
 */
const serverParts = /[\\/](?:promiseServers|Dashboard|WorkloadReader|routes[\\/]Sql)\.js$/

/** The databases, with the code for old logs, which a server imports when it first meets one. */
const databaseParts = /[\\/]sql[\\/]server[\\/](?:Databases|legacy[\\/]\w+)\.js$/

await build({
  input: join(dist, "promise.js"),
  platform: "node",
  logLevel: "warn",
  checks: { ...checks, ineffectiveDynamicImport: false },
  plugins: [lazyModules, sourceMaps, licenses("promise/licenses.txt")],
  transform: withoutNativeMasks,
  experimental: { attachDebugInfo: "none" },
  output: {
    ...withMap,
    dir: dist,
    // The hash keeps a running program from loading a part of a version that was installed later.
    chunkFileNames: "promise/chunks/[name]-[hash].js",
    codeSplitting: {
      groups: [
        { name: "client", tags: ["$initial"] },
        { name: "server", test: serverParts },
        { name: "databases", test: databaseParts }
      ]
    },
    polyfillRequire: false,
    // V8 keeps and reads other text with two bytes for each character.
    charset: "ascii",
    comments: false,
    // Shorter statements load faster. Names and lines stay, for stack traces without the map.
    minify: {
      mangle: false,
      compress: { joinVars: false, sequences: false, keepNames: { function: true, class: true } },
      codegen: { removeWhitespace: false }
    }
  }
})
