/**
 * Bundles `titan-raft/promise` with a copy of Effect, so that programs start fast and need no other
 * package. The code stays readable and has source maps, because it appears in the stack traces of
 * programs. It is made of plain modules, because programs may bundle it again.
 */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { dirname, join, relative } from "node:path"
import { fileURLToPath } from "node:url"
import { build } from "rolldown"
import { noticesOf } from "./bundleLicenses.ts"
import { checks, lazyModules, licenses, sourceMaps, withMap, withoutNativeMasks } from "./bundlePlugins.ts"

const dist = join(import.meta.dirname, "../dist")
const folder = join(dist, "promise")

const read = (path: string): string => readFileSync(path, "utf8")

/**
 * The server, with the parts that it imports at the first request for the dashboard, metrics or
 * SQL. Another version may have replaced the package by then. The databases themselves load at the
 * start of a server that has some.
 */
const serverParts = /[\\/](?:promiseServers|Dashboard|WorkloadReader|routes[\\/]Sql)\.js$/

for (const name of ["chunks", "effect"]) rmSync(join(folder, name), { recursive: true, force: true })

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
    codeSplitting: { groups: [{ name: "client", tags: ["$initial"] }, { name: "server", test: serverParts }] },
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

const effect = dirname(fileURLToPath(import.meta.resolve("effect")))

/**
 * Copies the declarations of Effect that those of `titan-raft/promise` need. `imports` in
 * package.json makes `#effect/…` the installed package if there is one, so that a program's own
 * values such as durations fit, and these copies otherwise.
 *
 * Its target `effect/….d` names the same declarations as `effect/…`, but only Effect 4 exports it.
 * So the copies also win over an Effect 3 that pnpm or Yarn has hoisted for another package.
 */
const declarations = new Set([join(dist, "promise.d.ts")])
const texts = new Map<string, string>()
for (const path of declarations) {
  const text = read(path).replaceAll(/^\s*\/\*\*[^]*?\*\/\n|^\/\/# sourceMappingURL.*/gm, "")
  for (const [, name = ""] of text.matchAll(/(?:from |import\()"([^"]+)"/g)) {
    if (name.startsWith(".")) declarations.add(join(dirname(path), name.replace(/\.[jt]s$/, ".d.ts")))
    else if (/^#?effect\//.test(name)) declarations.add(join(effect, `${name.replace(/^#?effect\//, "")}.d.ts`))
  }
  texts.set(path, text)
}

for (const [path, text] of texts) {
  if (path.startsWith(dist)) {
    writeFileSync(
      path,
      read(path).replaceAll(/^((?! *\/?\*).*)$/gm, (line) => line.replaceAll("\"effect/", "\"#effect/"))
    )
  } else {
    const copy = join(folder, "effect", relative(effect, path))
    mkdirSync(dirname(copy), { recursive: true })
    // Only Effect's sources have the notices of types from other projects.
    const notices = noticesOf([join(effect, "../src", relative(effect, path).replace(".d.ts", ".ts"))])
    // Without `export {}`, a file that has lost all its exports would be no module.
    const parts = [text, "export {}", ...notices.map((notice) => `/*\n${notice}\n*/`)]
    writeFileSync(copy, `${parts.join("\n")}\n`)
  }
}
