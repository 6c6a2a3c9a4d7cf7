/**
 * Removes the parts of `dist` that only the bundlers have needed, so that the package stays small.
 * The modules and declarations that programs can reach through `exports` stay.
 */
import { existsSync, globSync, readdirSync, readFileSync, rmdirSync, rmSync, statSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import process from "node:process"
import { minifySync } from "rolldown/utils"
import { reachableDeclarations } from "./declarations.ts"
import { reduceMap, withTabs } from "./sourceMaps.ts"

process.chdir(`${import.meta.dirname}/..`)

const read = (path: string): string => readFileSync(path, "utf8")

const manifest: { readonly exports: Readonly<Record<string, { readonly default?: string }>> } = JSON.parse(
  read("package.json")
)
const entries = Object.values(manifest.exports).flatMap((target) => target.default ?? [])

/** The modules that the entries import, directly or not. */
const modules = new Set(entries.map((path) => join(path)))
for (const path of modules) {
  for (const [, name = ""] of read(path).matchAll(/(?:from |import[ (])\s*["'](\.[^"']+\.js)["']/g)) {
    const imported = join(dirname(path), name)
    // An example in a comment may import a file that doesn't exist.
    if (existsSync(imported)) modules.add(imported)
  }
}

const declarations = reachableDeclarations(entries.map((path) => join(path.replace(/\.js$/, ".d.ts"))))

/** The bundles, with their maps. */
const bundled = new Set(
  globSync(["dist/{main.js,promise.js.map,cli/short.cjs,cli/titan.cjs}", "dist/{cli/chunks,promise/chunks,ui}/**"])
)

for (const path of globSync("dist/**/*.{js,cjs,ts,map}")) {
  // Editors follow the map of a declaration to `src`.
  const unneeded = declarations.get(path.replace(/\.map$/, ""))
  if (unneeded === undefined && !bundled.has(path) && !modules.has(path)) rmSync(path)
  else if (path.endsWith(".map")) reduceMap(path, unneeded)
}
for (const [path, unneeded] of declarations) {
  writeFileSync(path, read(path).split("\n").filter((_, line) => !unneeded.has(line)).map(withTabs).join("\n"))
}
for (const path of globSync("dist/**").toSorted().toReversed()) {
  if (statSync(path).isDirectory() && readdirSync(path).length === 0) rmdirSync(path)
}

// The comments are in `src` and in the declarations. Names and statements stay as they are, because
// they appear in the stack traces of programs.
for (const path of modules) {
  const text = read(path)
  const isCompiled = text.includes("\n//# sourceMappingURL=") && !existsSync(`${path}.map`)
  if (!isCompiled) continue
  const options = { module: true, mangle: false, compress: false, codegen: { removeWhitespace: false } }
  const { code, errors: [error] } = minifySync(path, text, options)
  if (error !== undefined) throw new Error(`${path}: ${error.message}`)
  writeFileSync(path, code)
}
