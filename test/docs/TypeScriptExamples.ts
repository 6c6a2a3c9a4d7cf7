/**
 * Turns the TypeScript of Markdown pages and docstrings into files that are type-checked and run.
 * The words after a fence's language decide how:
 *
 * | fence | treatment |
 * | --- | --- |
 * | `ts` | a separate program: type-checked, then run; tests (`it.effect`) join the test run |
 * | `ts server` | type-checked, and run by `test/installed.test.ts`, which provides a server at the ports in the block |
 * | `ts no-run` | only type-checked, for programs that never end |
 * | `ts continued` | continues the previous block of the page; both are one program |
 * | `ts file=counter.ts` | a file that the reader saves: type-checked, imported by other blocks, and run by the page's commands |
 * | `ts shows=examples/counter.ts` | an exact copy of this project file; `#part` selects the lines between `// #region part` and `// #endregion` |
 *
 * A page that uses the files of another page names it: `<!-- files: machine.md -->`. A block
 * that equals a whole file in `examples/` counts as `shows=`; those files have their own tests. A
 * line may state its value: `await total // => 5` fails if the value differs.
 */
import { execFileSync, spawnSync } from "node:child_process"
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { dirname, join, resolve } from "node:path"

const root = resolve(import.meta.dirname, "../..")

/** An untracked directory inside the package, where `titan-raft` resolves to this source tree. */
export const folder = join(root, ".examples")

export interface Example {
  /** The place of the fence, such as `docs/page.md:12`. */
  readonly title: string
  /**
   * The path and text of the file. Each line keeps its line number from the page. Files with tests
   * end with `.test.ts`.
   */
  readonly path: string
  readonly text: string
  /** The needs of the program. `undefined` if it is not run. */
  readonly needs: "nothing" | "server" | undefined
}

interface Block {
  readonly page: string
  readonly line: number
  readonly words: ReadonlyArray<string>
  readonly text: string
}

const pages = (): ReadonlyArray<string> =>
  execFileSync("git", ["ls-files", "--cached", "--others", "--exclude-standard", "*.md", "src/*.ts"], {
    cwd: root,
    encoding: "utf8"
  }).split("\n").filter((page) => page !== "" && existsSync(join(root, page)))

/**
 * Finds the TypeScript blocks. In a docstring each line of a block starts with a star, in a list
 * with spaces.
 */
export const blocksOf = (page: string, source: string): ReadonlyArray<Block> => {
  const blocks: Array<Block> = []
  let open: { line: number; margin: string; words: ReadonlyArray<string>; lines: Array<string> } | undefined
  source.split("\n").forEach((line, i) => {
    const fence = /^(\s*(?:\* ?)?\s*)(?:```|~~~)(.*)$/.exec(line)
    if (open === undefined) {
      if (fence === null) return
      open = { line: i + 1, margin: fence[1] ?? "", words: (fence[2] ?? "").trim().split(/\s+/), lines: [] }
    } else if (fence !== null && fence[2]?.trim() === "") {
      if (/^(?:ts|typescript)$/.test(open.words[0] ?? "")) {
        blocks.push({ page, line: open.line, words: open.words.slice(1), text: open.lines.join("\n") })
      }
      open = undefined
    } else {
      open.lines.push(
        line.startsWith(open.margin) ? line.slice(open.margin.length) : line.replace(/^\s*\*? ?/, "")
      )
    }
  })
  return blocks
}

const valueOf = ({ words }: Block, name: string): string | undefined =>
  words.find((word) => word.startsWith(`${name}=`))?.slice(name.length + 1)

const place = ({ line, page }: Block): string => `${page}:${line}`

/** Returns the text of a file or of a part of it, without common indentation. */
const shown = (reference: string): string | undefined => {
  const [file = "", part] = reference.split("#")
  if (!existsSync(join(root, file))) return undefined
  const lines = readFileSync(join(root, file), "utf8").trimEnd().split("\n")
  if (part === undefined) return lines.join("\n")
  const from = lines.findIndex((line) => line.trim() === `// #region ${part}`)
  const length = lines.slice(from).findIndex((line) => line.trim() === "// #endregion")
  if (from < 0 || length < 0) return undefined
  const inside = lines.slice(from + 1, from + length)
  const edge = Math.min(...inside.filter((line) => line !== "").map((line) => line.search(/\S/)))
  return inside.map((line) => line.slice(edge)).join("\n")
}

/** Returns the problems of blocks that copy a file: the file is missing or differs. */
export const outdatedCopies = (blocks: ReadonlyArray<Block>): ReadonlyArray<string> =>
  blocks.flatMap((block) => {
    const reference = valueOf(block, "shows")
    if (reference === undefined) return []
    const text = shown(reference)
    return text === undefined
      ? [`${place(block)} shows ${reference}, which does not exist`]
      : text === block.text.trimEnd()
      ? []
      : [`${place(block)} differs from ${reference}`]
  })

const given = /^(\s*)(?:(const (\w+) = .+?)|console\.log\((.+)\)|(.+?)) +\/\/ => (.+)$/

/** Turns `x // => 5` into an assertion on the same line. */
const asserted = (line: string, at: string): string => {
  const match = given.exec(line)
  if (match === null) return line
  const [, edge, declaration, name, logged, expression, value] = match
  if (/^[)}\]]/.test(expression ?? "")) {
    throw new Error(`${at}: // => works only after a complete expression on one line`)
  }
  return declaration === undefined
    ? `${edge}gives(${logged ?? expression}, ${value})`
    : `${edge}${declaration}; gives(${name}, ${value})`
}

const givesDeclared = [
  "import { deepStrictEqual } from \"node:assert/strict\"",
  "function gives(actual: unknown, expected: unknown): void { deepStrictEqual(actual, expected) }"
].join("; ")

/**
 * Joins each block with those that continue it into one example. Blank lines replace the rest of
 * the page, so that line numbers stay the same.
 */
export const examplesOf = (blocks: ReadonlyArray<Block>, project = root): ReadonlyArray<Example> => {
  const inExamples = new Set(
    readdirSync(join(project, "examples")).filter((name) => name.endsWith(".ts")).map((name) =>
      readFileSync(join(project, "examples", name), "utf8").trimEnd()
    )
  )
  const programs: Array<Array<Block>> = []
  for (const block of blocks) {
    if (valueOf(block, "shows") !== undefined || inExamples.has(block.text.trimEnd())) continue
    const last = programs.at(-1)
    if (!block.words.includes("continued")) programs.push([block])
    else if (last?.[0]?.page === block.page) last.push(block)
    else throw new Error(`${place(block)} has no earlier block to continue`)
  }
  return programs.flatMap((parts) => {
    const [first] = parts
    if (first === undefined) return []
    const lines: Array<string> = []
    for (const part of parts) {
      while (lines.length < part.line) lines.push("")
      lines.push(...part.text.split("\n").map((line, i) => asserted(line, `${part.page}:${part.line + i + 1}`)))
    }
    const text = lines.join("\n")
    const has = (word: string) => parts.some((part) => part.words.includes(word))
    const extension = /from "(?:@effect\/)?vitest"/.test(text) ? ".test.ts" : ".ts"
    return [{
      title: place(first),
      path: join(first.page, valueOf(first, "file") ?? `${first.line}${extension}`),
      text: `${text}\n${text.includes("gives(") ? givesDeclared : "export {}"}\n`,
      needs: has("no-run") || parts.some((part) => valueOf(part, "file") !== undefined)
        ? undefined
        : has("server")
        ? "server"
        : "nothing"
    }]
  })
}

/** Returns the files that `page` takes from another page, including those that this one takes. */
const earlierFilesOf = (page: string, project: string): ReadonlyArray<Block> => {
  const name = /^<!-- files: (\S+) -->$/m.exec(readFileSync(join(project, page), "utf8"))?.[1]
  if (name === undefined) return []
  const earlier = join(dirname(page), name)
  const blocks = blocksOf(earlier, readFileSync(join(project, earlier), "utf8"))
  return [...earlierFilesOf(earlier, project), ...blocks.filter((block) => valueOf(block, "file") !== undefined)]
}

export const blocksIn = (page: string, project = root): ReadonlyArray<Block> => {
  const own = blocksOf(page, readFileSync(join(project, page), "utf8"))
  // Only a page's own blocks import the files of another page, which checks them itself.
  if (own.length === 0) return []
  return [...earlierFilesOf(page, project).map((block) => Object.assign({}, block, { page })), ...own]
}

export const allBlocks = (): ReadonlyArray<Block> => pages().flatMap((page) => blocksIn(page))

/**
 * Writes the examples into the directory `into`. `url` replaces the addresses of servers on the
 * page.
 */
export const write = (examples: ReadonlyArray<Example>, into: string, url?: string): void => {
  for (const { path, text } of examples) {
    mkdirSync(dirname(join(into, path)), { recursive: true })
    writeFileSync(join(into, path), url === undefined ? text : text.replaceAll(/http:\/\/127\.0\.0\.1:710\d/g, url))
  }
}

/**
 * Writes the examples into a directory, with a strict TypeScript configuration that allows unused
 * declarations. The configuration also includes the patterns `others`.
 */
export const prepare = (examples: ReadonlyArray<Example>, into = folder, others: ReadonlyArray<string> = []): void => {
  rmSync(into, { recursive: true, force: true })
  write(examples, into)
  const settings = {
    extends: "../tsconfig.json",
    compilerOptions: {
      rootDir: "..",
      // The commands of these pages copy an example beside their files.
      rootDirs: ["README.md", "docs/replay.md", "../examples"],
      noUnusedLocals: false,
      noUnusedParameters: false,
      // Like programs of users, the examples get the types of the build.
      customConditions: [],
      paths: {},
      tsBuildInfoFile: "examples.tsbuildinfo"
    },
    include: ["**/*.ts", ...others]
  }
  writeFileSync(join(into, "tsconfig.json"), JSON.stringify(settings))
}

/** Returns the compiler's errors in the written examples, with their places on the page. */
export const typeErrors = (written = folder): ReadonlyArray<string> => {
  const { status, stderr, stdout } = spawnSync(
    join(root, "node_modules/.bin/tsc"),
    ["-p", join(written, "tsconfig.json"), "--pretty", "false"],
    { cwd: root, encoding: "utf8" }
  )
  if (status === 0) return []
  const said = `${stdout}${stderr}`.trim().split("\n")
  return said.map((line) => line.replace(/^\.examples\/(.+)\/[^/]+\.ts\((\d+),\d+\)/, "$1:$2"))
}
