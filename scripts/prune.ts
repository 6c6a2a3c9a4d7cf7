/**
 * Removes the files of `dist` that only the bundlers have needed. The modules and declarations that
 * programs can reach through `exports` stay, with their source maps. Pass `--types` once the
 * declarations exist.
 */
import { existsSync, globSync, readdirSync, readFileSync, rmdirSync, rmSync, statSync } from "node:fs"
import { dirname, join } from "node:path"
import process from "node:process"

process.chdir(`${import.meta.dirname}/..`)

const read = (path: string): string => readFileSync(path, "utf8")

const manifest: { readonly exports: Readonly<Record<string, { readonly default?: string }>> } = JSON.parse(
  read("package.json")
)
const entries = Object.values(manifest.exports).flatMap((target) => target.default ?? [])

/** Returns the entries and the files that they import, directly or not. */
const reachable = (extension: ".js" | ".d.ts"): ReadonlySet<string> => {
  const files = new Set(entries.map((path) => join(path.replace(/\.js$/, extension))))
  for (const path of files) {
    for (const [, name = ""] of read(path).matchAll(/(?:from |import[ (])\s*["'](\.[^"']+)\.[jt]s["']/g)) {
      const imported = join(dirname(path), name + extension)
      // An example in a comment may import a file that doesn't exist.
      if (existsSync(imported)) files.add(imported)
    }
  }
  return files
}

const bundled = globSync(["dist/main.js", "dist/cli/*.cjs*", "dist/{cli/chunks,promise/chunks,promise/effect,ui}/**"])
const declarations = process.argv.includes("--types") ? reachable(".d.ts") : []
const kept = new Set([...reachable(".js"), ...declarations, ...bundled])

for (const path of globSync("dist/**/*.{js,ts,map}")) {
  if (!kept.has(path) && !kept.has(path.replace(/\.map$/, ""))) rmSync(path)
}
for (const path of globSync("dist/**").toSorted().toReversed()) {
  if (statSync(path).isDirectory() && readdirSync(path).length === 0) rmdirSync(path)
}
