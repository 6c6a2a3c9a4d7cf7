/**
 * Finds the public exports in the text of the sources. This works because the sources are
 * formatted: an export begins a line, and its docstring ends on the line before.
 */
import { readFileSync } from "node:fs"
import { dirname, join, relative, resolve } from "node:path"

const root = resolve(import.meta.dirname, "../..")

export interface Export {
  readonly file: string
  readonly line: number
  readonly name: string
  /** The name in its own file, which differs for reserved words such as `if`. */
  readonly local: string
  /** The docstring with its comment marks; empty if the export has no docstring. */
  readonly docstring: string
  /** True for an interface or a type alias. */
  readonly isType?: boolean
}

const declaration =
  /^export (?:declare |abstract |async )*(?:const|let|class|interface|type|function\*?|enum|namespace) (\w+)/
const renamed = /^export \{ (\w+ as \w+(?:, \w+ as \w+)*) \}$/
const passedOn = /^export (?:type )?(?:\*(?: as \w+)?|\{([^}]*)\}) from "(\.[^"]+)"/

/** Returns the docstring that ends on the line before `line`. */
const docstringAbove = (lines: ReadonlyArray<string>, line: number): string => {
  if (lines[line - 1]?.endsWith("*/") !== true) return ""
  const first = lines.slice(0, line).findLastIndex((text) => text.startsWith("/**"))
  return first < 0 ? "" : lines.slice(first, line).join("\n")
}

/** Returns the exports of a line such as `export { remove as delete }`. */
const renamedExports = (file: string, lines: ReadonlyArray<string>, names: string): ReadonlyArray<Export> =>
  names.split(", ").map((pair) => {
    const [local = "", name = ""] = pair.split(" as ")
    const line = lines.findIndex((text) => text.startsWith(`const ${local} `))
    return { file, line: line + 1, name, local, docstring: docstringAbove(lines, line) }
  })

/**
 * Returns the exports of a file, including re-exports. Throws if it meets an unknown form of
 * export, so that no check misses any.
 */
export const exportsOf = (file: string): ReadonlyArray<Export> => {
  const lines = readFileSync(join(root, file), "utf8").split("\n")
  return lines.flatMap((text, i): ReadonlyArray<Export> => {
    if (!text.startsWith("export ")) return []
    const name = declaration.exec(text)?.[1]
    if (name !== undefined) {
      const isType = /^export (?:interface|type) /.test(text)
      return [{ file, line: i + 1, name, local: name, docstring: docstringAbove(lines, i), isType }]
    }
    const pairs = renamed.exec(text)?.[1]
    if (pairs !== undefined) return renamedExports(file, lines, pairs)
    const [, names, from] = passedOn.exec(lines.slice(i).join(" ")) ?? []
    if (from === undefined) {
      throw new Error(`${file}:${i + 1}: unknown form of export: ${text}`)
    }
    const all = exportsOf(relative(root, join(root, dirname(file), from)))
    if (text.startsWith("export type *")) return all.filter((one) => one.isType)
    const wanted = names?.split(",").map((one) => one.trim().replace(/^type /, ""))
    return wanted === undefined ? all : all.filter((one) => wanted.includes(one.name))
  })
}

/** Returns the source files behind `exports` in package.json. */
export const publicModules = (): ReadonlyArray<string> => {
  const { exports }: { readonly exports: Record<string, unknown> } = JSON.parse(
    readFileSync(join(root, "package.json"), "utf8")
  )
  return Object.values(exports).flatMap((target) => /"\.\/(src\/[^"]+\.ts)"/.exec(JSON.stringify(target))?.[1] ?? [])
}

/** Returns the docstring at the top of a file. */
export const headerOf = (file: string): string =>
  /^\/\*\*.*?\*\//s.exec(readFileSync(join(root, file), "utf8"))?.[0] ?? ""
