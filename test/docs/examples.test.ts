/**
 * Checks that the TypeScript in pages and docstrings compiles and runs. `TypeScriptExamples.ts`
 * describes the marks of fences.
 */
import { assert, beforeAll, describe, it, vi } from "@effect/vitest"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as TypeScriptExamples from "./TypeScriptExamples.ts"

const blocks = TypeScriptExamples.allBlocks()
const examples = TypeScriptExamples.examplesOf(blocks)
TypeScriptExamples.prepare(examples)

const run = (path: string): Promise<unknown> => import(/* @vite-ignore */ join(TypeScriptExamples.folder, path))

describe("examples in pages and docstrings", () => {
  // Hides the output of the examples, and runs them in a temporary directory that is removed with
  // their files.
  beforeAll(() => {
    const spy = vi.spyOn(console, "log").mockImplementation(() => {})
    const here = process.cwd()
    const there = mkdtempSync(join(tmpdir(), "titan-examples-"))
    process.chdir(there)
    return () => {
      spy.mockRestore()
      process.chdir(here)
      rmSync(there, { recursive: true, force: true })
    }
  })

  it("are found", () => {
    assert.isNotEmpty(blocks)
  })

  it("copy project files exactly", () => {
    assert.deepStrictEqual(TypeScriptExamples.outdatedCopies(blocks), [])
  })

  it("compile under strict settings", { tags: "slow", timeout: 120_000 }, () => {
    assert.deepStrictEqual(TypeScriptExamples.typeErrors(), [])
  })

  for (const { needs, path, text, title } of examples) {
    if (needs !== "nothing") continue
    if (path.endsWith(".test.ts")) {
      // The examples in docstrings run the same check with fewer seeds.
      const isLong = path.startsWith("AGENTS.md") && text.includes("Simulation.check(")
      describe(
        title,
        { tags: isLong ? "long/tutorials" : "slow" },
        () => run(path).then(() => undefined, (error: unknown) => it("loads", () => Promise.reject(error)))
      )
    } else it(`${title} runs`, () => run(path))
  }
})

describe("a fence", () => {
  const page = [
    "```ts",
    "const total = 2 + 3 // => 5",
    "```",
    "   ```ts continued",
    "   console.log(total) // => 5",
    "   ```",
    "```sh",
    "exit 1",
    "```",
    " * ```ts no-run",
    " *",
    " *  total",
    " * ```"
  ]

  it("becomes a program with the line numbers of the page and with assertions for stated values", () => {
    const [first, second, ...others] = TypeScriptExamples.examplesOf(
      TypeScriptExamples.blocksOf("a.md", page.join("\n"))
    )
    assert.deepStrictEqual(first?.text.split("\n").slice(0, 5), [
      "",
      "const total = 2 + 3; gives(total, 5)",
      "",
      "",
      "gives(total, 5)"
    ])
    assert.strictEqual(first?.path, "a.md/1.ts")
    assert.deepStrictEqual([first?.needs, second?.needs, others], ["nothing", undefined, []])
    assert.deepStrictEqual(second?.text.split("\n").slice(9, 12), ["", "", " total"])
  })

  it("is only saved beside the page's other files if it has a file name", () => {
    const [saved] = TypeScriptExamples.examplesOf(TypeScriptExamples.blocksOf("a.md", "```ts file=total.ts\n```"))
    assert.strictEqual(saved?.path, "a.md/total.ts")
    assert.isUndefined(saved?.needs)
  })

  it("must copy the project file that it names exactly", () => {
    const strayed = (reference: string, text: string) =>
      TypeScriptExamples.outdatedCopies(
        TypeScriptExamples.blocksOf("a.md", `\`\`\`ts shows=${reference}\n${text}\n\`\`\``)
      )
        .length
    const part = "const shown = 1"
    // #region shown
    // const shown = 1
    // #endregion
    assert.strictEqual(strayed("test/docs/examples.test.ts#shown", `// ${part}`), 0)
    assert.strictEqual(strayed("test/docs/examples.test.ts#shown", part), 1)
    assert.strictEqual(strayed("test/docs/nowhere.ts", part), 1)
  })
})
