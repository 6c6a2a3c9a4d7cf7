/** Collects the licenses of bundled packages, which require that copies of their code have them. */
import { existsSync, readFileSync } from "node:fs"
import { join } from "node:path"

const read = (path: string): string => readFileSync(path, "utf8")

/** The folder of the package that a module belongs to. */
const packageOf = (id: string): string | undefined => /^.*[\\/]node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/.exec(id)?.[0]

/** Returns the text of the different comments with a copyright notice in some modules. */
export const noticesOf = (ids: ReadonlyArray<string>): ReadonlyArray<string> => {
  const comments = ids.flatMap((id) => read(id).match(/^\/\*[^]*?\*\/|^(?:\/\/.*\n)+/gm) ?? [])
  const notices = comments.filter((comment) => /\bcopyright notice\b|^\/\/ Copyright/.test(comment))
  return [...new Set(notices.map((notice) => notice.replaceAll(/^ ?[/*]+ ?|\/*\*\/$/gm, "").trim()))]
}

const describe = (folder: string, ids: ReadonlyArray<string>): string => {
  const { license, name, version } = JSON.parse(read(join(folder, "package.json")))
  const file = ["LICENSE", "LICENSE.md", "license"].map((one) => join(folder, one)).find((path) => existsSync(path))
  // A package's license doesn't cover the code that it has taken from other projects.
  const texts = [...file === undefined ? [] : [read(file)], ...noticesOf(ids)]
  if (texts.length === 0) throw new Error(`${name} has neither a license file nor notices, so it can't be bundled`)
  // This license requires its whole text, which the compiler's package has.
  if (file === undefined && license.includes("Apache-2.0")) {
    texts.push(read(join(import.meta.dirname, "../node_modules/typescript/LICENSE")))
  }
  return `${name} ${version} (${license})\n\n${texts.map((text) => text.trim()).join("\n\n")}\n`
}

/** Returns the licenses of all packages that these modules belong to. */
export const licensesOf = (moduleIds: ReadonlyArray<string>): string => {
  const folders = [...new Set(moduleIds.flatMap((id) => packageOf(id) ?? []))].toSorted()
  return folders.map((folder) => describe(folder, moduleIds.filter((id) => packageOf(id) === folder))).join("\n---\n\n")
}
