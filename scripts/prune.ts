/**
 * Removes the parts of `dist` that only the bundlers have needed, so that the package stays small.
 * The modules and declarations that programs can reach through `exports` stay.
 */
import { existsSync, globSync, readdirSync, readFileSync, rmdirSync, rmSync, statSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import process from "node:process"
import { minifySync } from "rolldown/utils"
import { reduceMap } from "./sourceMaps.ts"

process.chdir(`${import.meta.dirname}/..`)

const read = (path: string): string => readFileSync(path, "utf8")

const manifest: { readonly exports: Readonly<Record<string, { readonly default?: string }>> } = JSON.parse(
  read("package.json")
)
const entries = Object.values(manifest.exports).flatMap((target) => target.default ?? [])

/** Returns the files with this extension that the entries import, directly or not. */
const reachable = (extension: string): ReadonlySet<string> => {
  const found = new Set(entries.map((path) => join(path.replace(/\.js$/, extension))))
  for (const path of found) {
    for (const [, name] of read(path).matchAll(/(?:from |import[ (])\s*["'](\.[^"']+)\.[jt]s["']/g)) {
      const imported = join(dirname(path), name + extension)
      // An example in a comment may import a file that doesn't exist.
      if (existsSync(imported)) found.add(imported)
    }
  }
  return found
}

const modules = reachable(".js")
const declarations = reachable(".d.ts")

/** The bundles, with their maps and the declarations of Effect. */
const bundled = new Set(
  globSync([
    "dist/{main.js,promise.js.map,cli/short.cjs,cli/titan.cjs}",
    "dist/{cli/chunks,promise/chunks,promise/effect,ui}/**"
  ])
)

/** Editors follow the map of a declaration to `src`. */
const isNeeded = (path: string): boolean =>
  bundled.has(path) || modules.has(path) || declarations.has(path.replace(/\.map$/, ""))

for (const path of globSync("dist/**/*.{js,cjs,ts,map}")) {
  if (!isNeeded(path)) rmSync(path)
  else if (path.endsWith(".map")) reduceMap(path)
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
