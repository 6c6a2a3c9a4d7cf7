/**
 * Copies the declarations of Effect that those of `titan-raft/promise` need. `imports` in
 * package.json makes `#effect/…` the installed package if there is one, so that a program's own
 * values such as durations fit, and these copies otherwise.
 *
 * Its target `effect/….d` names the same declarations as `effect/…`, but only Effect 4 exports it.
 * So the copies also win over an Effect 3 that pnpm or Yarn has hoisted for another package.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { dirname, join, relative } from "node:path"
import { fileURLToPath } from "node:url"
import { noticesOf } from "./bundleLicenses.ts"

const dist = join(import.meta.dirname, "../dist")
const folder = join(dist, "promise")

const read = (path: string): string => readFileSync(path, "utf8")

const effect = dirname(fileURLToPath(import.meta.resolve("effect")))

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
