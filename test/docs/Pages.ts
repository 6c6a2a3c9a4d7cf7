/**
 * The pages of `docs/` and their fences. The words after a fence's language decide how it is
 * tested:
 *
 * | fence | meaning |
 * | --- | --- |
 * | `sh` | commands, run in the order of the page in one shell |
 * | `sh terminal` | a command that keeps running during the next ones |
 * | `sh exit=3` | a command that ends with this exit code |
 * | `sh no-run` | not run, because it needs something that the test does not have |
 * | `text` or `json` right after commands | the output of these commands (`Shown.ts`) |
 * | `… file=NAME` | a file that the reader saves under this name; for TypeScript see `TypeScriptExamples.ts` |
 *
 * The line `<!-- shell: NAME -->` starts a new shell in an empty directory. With `long` after the
 * name, CI leaves its commands to the long checks. After `<!-- files: PAGE -->`, the directory
 * also has the files of that page, including those that it takes from another.
 */
import { readdirSync, readFileSync } from "node:fs"
import { dirname, join, resolve } from "node:path"

export const root = resolve(import.meta.dirname, "../..")

export interface Fence {
  readonly language: string
  /** The words after the language. */
  readonly marks: ReadonlyArray<string>
  readonly text: string
  /** Line number of its first line in the page, from 1. */
  readonly line: number
}

export interface Page {
  /** Path from the root of the project. */
  readonly path: string
  readonly text: string
  readonly fences: ReadonlyArray<Fence>
}

export const fencesOf = (page: string): ReadonlyArray<Fence> =>
  [...page.matchAll(/^( *)```(\w+)([^\n`]*)\n(.*?)^\1```$/gms)].map((match) => {
    const [, indent = "", language = "", marks = "", text = ""] = match
    return {
      language,
      marks: marks.split(" ").filter((mark) => mark !== ""),
      text: text.replaceAll(new RegExp(`^${indent}`, "gm"), ""),
      line: page.slice(0, match.index).split("\n").length + 1
    }
  })

export const pageOf = (path: string): Page => {
  const text = readFileSync(join(root, path), "utf8")
  return { path, text, fences: fencesOf(text) }
}

/** All pages below `docs/`. */
export const all: ReadonlyArray<Page> = readdirSync(join(root, "docs"), { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".md"))
  .toSorted()
  .map((name) => pageOf(join("docs", name)))

/** A part of a page whose commands run in one shell. */
export interface Walkthrough extends Page {
  readonly name: string
  readonly isLong: boolean
}

const earlierFilesOf = (path: string, text: string): ReadonlyArray<Fence> => {
  const name = /^<!-- files: (\S+) -->$/m.exec(text)?.[1]
  if (name === undefined) return []
  const earlier = pageOf(join(dirname(path), name))
  return [...earlierFilesOf(earlier.path, earlier.text), ...earlier.fences.filter(isFile)]
}

export const walkthroughsOf = ({ path, text: whole }: Page): ReadonlyArray<Walkthrough> =>
  whole.split(/^(?=<!-- shell: )/m).map((part) => {
    const [, name = "", long] = /^<!-- shell: (\S+)( long)? -->/.exec(part) ?? []
    // Empty lines replace the earlier parts, so that fences keep their line numbers.
    const text = whole.slice(0, whole.indexOf(part)).replaceAll(/.+/g, "") + part
    return { path, text, fences: [...earlierFilesOf(path, part), ...fencesOf(text)], name, isLong: long !== undefined }
  })

/** Returns the value of a mark such as `file=counter.ts`. */
export const valueOf = ({ marks }: Fence, name: string): string | undefined =>
  marks.find((mark) => mark.startsWith(`${name}=`))?.slice(name.length + 1)

export const isFile = (fence: Fence): boolean => valueOf(fence, "file") !== undefined
