/**
 * Creates the API reference as Markdown. Each public module gets a page with its exports by
 * category, each with its docstring and declaration.
 *
 * Standard generators print the types that the compiler infers for Effect services and errors,
 * which are hard to read. So this program shows the source instead. Only functions, whose types are
 * not in the source, come from the declarations of `npm run build`.
 */
import { execFileSync } from "node:child_process"
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { basename, dirname, join, relative, resolve } from "node:path"
import { type Export, exportsOf, headerOf, publicModules } from "./PublicExports.ts"

const root = resolve(import.meta.dirname, "../..")
const linesOf = (path: string): ReadonlyArray<string> => readFileSync(path, "utf8").split("\n")

/** The categories that readers look for most come first. Others follow by name. */
const categories = ["services", "layers", "constructors", "running", "models", "schemas", "options", "errors"]
/** Headings for categories that would collide with an export: most modules export `Options`. */
const headings: Readonly<Record<string, string>> = { options: "Available options" }

interface Module {
  readonly file: string
  /** The name for imports: `RaftNode`, `testing/TestCluster`. */
  readonly name: string
  readonly statement: string
  /** The heading above it in its entry point, which says who needs it. */
  readonly group: string
  /** True if the entry point exports only the types of the module. */
  readonly hasOnlyTypes?: boolean
}

const groupMark = "// ---- "

/** This module has a path, but is no namespace of an entry point. */
const engineCluster = "src/testing/EngineCluster.ts"

/** Returns the namespaces that a file re-exports. */
const namespacesOf = (file: string, path: string, folder: string): ReadonlyArray<Module> =>
  linesOf(join(root, file)).flatMap((line, i, lines) => {
    const group = lines.slice(0, i).findLast((one) => one.startsWith(groupMark))?.slice(groupMark.length) ?? ""
    const [, type = "", name, from] = /^export (type )?\* as (\w+) from "(.+)"$/.exec(line) ?? []
    return name === undefined || from === undefined
      ? []
      : [{
        file: join(dirname(file), from),
        name: folder + name,
        group,
        statement: `import ${type}{ ${name} } from "${path}"`,
        hasOnlyTypes: type !== ""
      }]
  })

/** Returns the exports of a file without those of its namespaces, which have pages of their own. */
const membersOf = (file: string): ReadonlyArray<Export> => {
  const namespaces = new Set(namespacesOf(file, "", "").map((one) => one.file))
  return exportsOf(file).filter((one) => !namespaces.has(one.file))
}

export const modules = (): ReadonlyArray<Module> => {
  const barrels = new Set(["src/index.ts", "src/engine.ts", "src/testing.ts"])
  const ofEngine = new Set(namespacesOf("src/engine.ts", "", "").map(({ file }) => file))
  const withEngine = (one: Module): Module =>
    ofEngine.has(one.file) ? { ...one, statement: `${one.statement} // or "titan-raft/engine"` } : one
  const named = [
    ...namespacesOf("src/index.ts", "titan-raft", "").map(withEngine),
    ...namespacesOf("src/testing.ts", "titan-raft/testing", "testing/"),
    {
      file: engineCluster,
      name: "testing/EngineCluster",
      group: "For tests of applications",
      statement: `import * as TestCluster from "titan-raft/engine/testing"`
    }
  ]
  const others = publicModules()
    .filter((file) => !barrels.has(file) && !named.some((module) => module.file === file))
    .map((file) => {
      const name = basename(file, ".ts").toLowerCase()
      const values = membersOf(file).filter((one) =>
        /^export (?:const |class \w+Dialect )/.test(linesOf(join(root, one.file))[one.line - 1] ?? "")
      )
      const names = values.map((one) => one.name).join(", ")
      return {
        file,
        name,
        group: "For applications without Effect",
        statement: `import { ${names} } from "titan-raft/${name}"`
      }
    })
  return [...others, ...named]
}

/** Returns the lines of a declaration, up to the next line that starts something else. */
const declarationAt = (lines: ReadonlyArray<string>, first: number): ReadonlyArray<string> => {
  const next = lines.slice(first + 1).findIndex((line) => /^(?:[a-z/]|$)/.test(line))
  return lines.slice(first, next < 0 ? undefined : first + 1 + next)
}

const isFunction = (text: string): boolean =>
  /=>|\bfunction\b/.test(text) || (/\(/.test(text) && !/= Schema\./.test(text))

/**
 * Returns the declaration of a class that an Effect function creates, without its methods, because
 * the arguments of that function show its fields.
 */
const madeClass = (lines: ReadonlyArray<string>): ReadonlyArray<string> => {
  const layers = lines.flatMap((line) => /^ {2}static readonly \w+: .+(?= = )/.exec(line) ?? [])
  const last = lines.findIndex((line) => /^\S.*\{(?:\})?$/.test(line) && /\)(?:<.*>)? \{/.test(line))
  const head = lines.slice(0, last + 1)
  return layers.length > 0
    ? [...head, ...layers, "}"]
    : head.map((line, i) => i === last ? line.replace(/ \{\}?$/, "") : line)
}

/**
 * Returns the declaration of an export as users need it. `declared` is the directory of the
 * compiler's declarations.
 */
const signatureOf = ({ file, line, local }: Export, declared: string): string => {
  const source = declarationAt(linesOf(join(root, file)), line - 1)
  const [first = ""] = source
  const isMade = /extends (?:Schema|Context|Data)\./.test(first)
  const isPlain = /^export (?:interface|type) /.test(first) ||
    (first.startsWith("export const") && !isFunction(source.join("\n")))
  const text = isMade
    ? madeClass(source)
    : isPlain
    ? source
    : declaredAs(local, linesOf(join(declared, file.replace(/^src\/(.*)\.ts$/, "$1.d.ts"))))
  return text.filter((one) => one.trim() !== "#private").join("\n").replace(/^export (?:declare )?/, "")
}

const declaredAs = (name: string, lines: ReadonlyArray<string>): ReadonlyArray<string> => {
  const first = lines.findIndex((line) =>
    new RegExp(`^(?:export )?declare (?:abstract )?(?:const|class|function) ${name}\\b`).test(line)
  )
  if (first < 0) throw new Error(`dist has no declaration of ${name}; run npm run build`)
  return declarationAt(lines, first)
}

/** Returns a docstring's text, and keeps only the language of each fence. */
const proseOf = (docstring: string): string => {
  const text = docstring.replaceAll(/^(?:\/\*\*\n| \*\/| \* ?)/gm, "")
  const sees = [...text.matchAll(/^@see (.*)$/gm)].map(([, see]) => see)
  return [text.replace(/^@.*/ms, "").trim(), ...(sees.length === 0 ? [] : [`See also ${sees.join("; ")}.`])].join(
    "\n\n"
  )
    .replaceAll(/^```ts .*$/gm, "```ts")
}

const categoryOf = ({ docstring }: Export): string => /@category (.+)/.exec(docstring)?.[1] ?? "other"

const fenced = (code: string): string => `\`\`\`ts\n${code}\n\`\`\``

/** The declarations that hold further fields of an export, and have no section of their own. */
const inherited = [
  { use: /extends CoreStatus\b/, file: "src/services/status/NodeStatus.ts", start: "interface CoreStatus " },
  { use: /\b[sS]haredFields\b/, file: "src/services/status/SharedFields.ts", start: "const requiredFields " },
  { use: /\b[sS]haredFields\b/, file: "src/services/status/SharedFields.ts", start: "const sharedFields " }
]

const withInherited = (signature: string): string => {
  const others = inherited.filter(({ use }) => use.test(signature)).map(({ file, start }) => {
    const lines = linesOf(join(root, file)).map((line) => line.replace(/^export /, ""))
    const first = lines.findIndex((line) => line.startsWith(start))
    if (first < 0) throw new Error(`${file} has no "${start}"; update the list "inherited"`)
    return declarationAt(lines, first).join("\n")
  })
  return [signature, ...others].join("\n\n")
}

/** Formats an export: its summary, its declaration and the rest of its docstring. */
const sectionOf = (one: Export, declared: string): string => {
  const [summary = "", ...others] = proseOf(one.docstring).split("\n\n")
  return [`### ${one.name}`, summary, fenced(withInherited(signatureOf(one, declared))), ...others].join("\n\n")
}

export const pageOf = ({ file, hasOnlyTypes, name, statement }: Module, declared: string): string => {
  const all = membersOf(file).filter((one) => one.isType || !hasOnlyTypes)
  // Omits the type that a schema defines under its own name, because it needs no description.
  const shown = all.filter((one) =>
    !all.some((other) => other !== one && other.name === one.name && other.line < one.line)
  )
  const others = new Set(shown.map(categoryOf).filter((one) => !categories.includes(one)))
  const sections = [...categories, ...[...others].toSorted()].flatMap((category) => {
    const heading = headings[category] ?? category.replace(/^./, (letter) => letter.toUpperCase())
    const members = shown.filter((one) => categoryOf(one) === category).map((one) => sectionOf(one, declared))
    return members.length === 0 ? [] : [`## ${heading}`].concat(members)
  })
  return linked([`# ${basename(name)}`, fenced(statement), proseOf(headerOf(file)), ...sections].join("\n\n") + "\n")
}

/**
 * Turns `{@link name}` into a link to the heading of that name. If headings differ only in case,
 * the anchors of the later ones end with a number.
 */
const linked = (page: string): string => {
  const anchors = new Map<string, string>()
  const taken = new Map<string, number>()
  for (const [, heading = ""] of page.matchAll(/^#+ (.+)$/gm)) {
    const anchor = heading.toLowerCase().replaceAll(" ", "-")
    const count = taken.get(anchor) ?? 0
    taken.set(anchor, count + 1)
    anchors.set(heading, count === 0 ? anchor : `${anchor}-${count}`)
  }
  return page.replaceAll(/\{@link (\w+)\}/g, (_, name: string) => `[\`${name}\`](#${anchors.get(name) ?? "nowhere"})`)
}

const rowOf = ({ file, name }: Module): string => {
  const [summary = ""] = proseOf(headerOf(file)).split("\n\n")
  return `| [${basename(name)}](${name}.md) | ${summary.replaceAll("\n", " ").replace(/:$/, ".")} |`
}

const indexOf = (all: ReadonlyArray<Module>): string => {
  const sections = [...new Set(all.map(({ group }) => group))].map((group) => {
    const rows = all.filter((one) => one.group === group).map(rowOf).toSorted()
    return `## ${group}\n\n| module | |\n| --- | --- |\n${rows.join("\n")}\n`
  })
  return ["# API reference\n", ...sections].join("\n")
}

/**
 * Copies the compiler's declarations to a temporary directory and formats them like our sources.
 */
const withDeclarations = <A>(use: (declared: string) => A): A => {
  const folder = mkdtempSync(join(tmpdir(), "titan-api-"))
  try {
    cpSync(join(root, "dist"), folder, { recursive: true, filter: (path) => !/\.(?:js|map)$/.test(path) })
    const settings = JSON.parse(readFileSync(join(root, "dprint.json"), "utf8"))
    const plugins = [join(root, "node_modules/@dprint/typescript/plugin.wasm")]
    writeFileSync(
      join(folder, "dprint.json"),
      JSON.stringify({ ...settings, includes: ["**/*.d.ts"], excludes: [], plugins })
    )
    execFileSync(join(root, "node_modules/.bin/dprint"), ["fmt"], { cwd: folder, stdio: "ignore" })
    return use(folder)
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

/** Links names of other modules, such as `RaftClientHttp.layer`, to their pages. */
const crossed = (page: string, name: string, all: ReadonlyArray<Module>): string =>
  page.split(/(^```.*?^```$)/gms).map((part, i) =>
    i % 2 === 1 ? part : part.replaceAll(/(?<!\[)`(\w+)\.(\w+)`/g, (text, module: string, member: string) => {
      const target = all.find((one) => basename(one.name) === module)
      if (target === undefined || !exportsOf(target.file).some((one) => one.name === member)) return text
      const path = relative(dirname(name), target.name)
      return `[${text}](${path}.md#${member.toLowerCase()})`
    })
  ).join("")

/** Returns all pages by path. */
export const pages = (): ReadonlyMap<string, string> =>
  withDeclarations((declared) => {
    const all = modules()
    return new Map([
      ["index.md", indexOf(all)],
      ...all.map((module) => [`${module.name}.md`, crossed(pageOf(module, declared), module.name, all)] as const)
    ])
  })
