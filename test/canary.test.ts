/**
 * Tests of the list of canaries and of the program that runs them, `npm run canaries`. Each canary
 * must insert its bug in the right place, every rule must have a canary, and a canary must count as
 * caught only if the expected check fails.
 */
import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { existsSync, readFileSync } from "node:fs"
import { stripTypeScriptTypes } from "node:module"
import { join } from "node:path"
import { canaries, type Canary, innocent } from "./canaries/canaries.ts"
import type { Finding, Report } from "./canaries/hunt.ts"
import { search } from "./canaries/search.ts"
import { occurrences, root, substituted } from "./canaries/substitute.ts"
import { verdict } from "./canaries/verdict.ts"

const sourceOf = ({ file }: Canary): string => readFileSync(join(root, file), "utf8")

/**
 * The rules that are not implemented yet, out of thirty-six. A rule that enters the glossary
 * leaves this list and gets a canary.
 */
const later: ReadonlyArray<string> = []

const implemented = [...readFileSync(join(root, "docs/GLOSSARY.md"), "utf8").matchAll(/^\| ([VLMR]\d+) \|/gm)]
  .flatMap(([, rule]) => rule ?? [])

describe("the list of canaries", () => {
  it("has unique ids", () => {
    assert.strictEqual(new Set(canaries.map(({ id }) => id)).size, canaries.length)
  })

  it("replaces a text that occurs exactly once in its file", () => {
    const stale = canaries.filter((canary) => occurrences(canary, sourceOf(canary)) !== 1)
    assert.deepStrictEqual(stale.map(({ file, id }) => `${id}: ${file}`), [])
  })

  it("changes the program, and leaves it valid TypeScript", () => {
    for (const canary of canaries) {
      const before = sourceOf(canary)
      const after = substituted(canary, sourceOf(canary))
      assert.notStrictEqual(stripTypeScriptTypes(before), stripTypeScriptTypes(after), canary.id)
    }
  })

  it("names existing test files", () => {
    const files = canaries.flatMap((canary) => canary.caughtBy === "tests" ? canary.tests : [])
    assert.deepStrictEqual(files.filter((file) => !existsSync(join(root, file))), [])
  })

  it("covers every rule of the glossary and of durability, and no rule that is not implemented", () => {
    assert.isAtLeast(implemented.length, 23)
    const rules = new Set(canaries.map(({ rule }) => rule))
    const expected = [...implemented, "D1", "D2", "D3", "D4", "D5"]
    assert.deepStrictEqual(expected.filter((rule) => !rules.has(rule)), [])
    assert.deepStrictEqual(later.filter((rule) => rules.has(rule) || implemented.includes(rule)), [])
    assert.strictEqual(implemented.length + later.length, 36)
  })
})

describe("a canary is caught", () => {
  const canary: Canary = { ...innocent, property: /^the vote/ }
  const reported = (findings: ReadonlyArray<Finding>, isLoaded = true) =>
    verdict(canary, { _tag: "Reported", report: { runs: 1, findings, isLoaded } })

  it("if its own property fails, even beside other findings", () => {
    const other = { property: "another thing", detail: "" }
    assert.isTrue(reported([other, { property: "the vote is kept", detail: "" }]).isCaught)
    assert.isFalse(reported([other]).isCaught)
  })

  it("by nothing else: not by a program error, a timeout or a bug that was never loaded", () => {
    const found = { property: "the vote is kept", detail: "" }
    assert.isFalse(reported([]).isCaught)
    assert.isFalse(reported([found], false).isCaught)
    assert.isFalse(reported([{ ...found, detail: "TypeError: x is not a function" }]).isCaught)
    assert.isFalse(reported([{ ...found, detail: "Error: Test timed out in 30000ms." }]).isCaught)
    assert.isFalse(verdict(canary, { _tag: "Crashed", detail: "exit code 1" }).isCaught)
    assert.isFalse(verdict(canary, { _tag: "TimedOut", afterMs: 1 }).isCaught)
    assert.isFalse(verdict(canary, { _tag: "Stale", occurrences: 2 }).isCaught)
  })
})

describe("npm run canaries", () => {
  const { NODE_OPTIONS: _, TITAN_CANARY: __, ...env } = process.env

  const run = (...flags: ReadonlyArray<string>) => {
    const main = join(root, "test/canaries/main.ts")
    const { status, stderr, stdout } = spawnSync(process.execPath, [main, ...flags], { encoding: "utf8", env })
    return { status, stderr, stdout }
  }

  /** Runs one check in a process that loads the program with the bug. */
  const hunt = (canary: string, ...names: ReadonlyArray<string>): Report => {
    const files = ["substitute.ts", "hunt.ts"].map((name) => join(root, "test/canaries", name))
    const args = ["--import", ...files, ...names]
    const { stdout } = spawnSync(process.execPath, args, { encoding: "utf8", env: { ...env, TITAN_CANARY: canary } })
    return JSON.parse(stdout)
  }

  // Uses canaries of directed tests, because the simulation and the model first run without a bug,
  // which takes half a minute.
  it(
    "catches a bug under vitest, and fails if the canary only changes a comment",
    { tags: "long/tools", timeout: 120_000 },
    () => {
      const { status, stderr, stdout } = run("--only", "V8a,innocent", "--json")
      assert.strictEqual(stderr, "")
      const document: { readonly rows: ReadonlyArray<{ readonly canary: string; readonly isCaught: boolean }> } = JSON
        .parse(stdout.trimEnd().split("\n").at(-1) ?? "")
      assert.deepStrictEqual(document.rows.map(({ canary, isCaught }) => [canary, isCaught]), [
        ["V8a", true],
        ["innocent", false]
      ])
      assert.strictEqual(status, 1)
    }
  )

  it("loads a bug into the simulation and the model, which find it", { tags: "long/tools", timeout: 120_000 }, () => {
    for (const names of [["simulation", "20"], ["model", "elections"]]) {
      const { findings, isLoaded } = hunt("L6a", ...names)
      assert.isTrue(isLoaded, names.join(" "))
      assert.match(findings[0]?.property ?? "", /waits for the disk/)
    }
    assert.deepStrictEqual(hunt("innocent", "simulation", "1"), { runs: 1, findings: [], isLoaded: true })
  })

  it("tries further seeds if another check finds the bug first", () => {
    const broken = [[3, "other"], [7, "wanted"], [9, "later"]] as const
    const { findings, runs } = search(20, /wanted/, (firstSeed) => {
      const [seed, property] = broken.find(([one]) => one >= firstSeed) ?? broken[2]
      return { runs: seed - firstSeed + 1, found: { seed, property, detail: "" } }
    })
    assert.deepStrictEqual([findings.map(({ property }) => property), runs], [["other", "wanted"], 7])
  })

  it("reports wrong arguments", { tags: "slow" }, () => {
    for (const flags of [["--only", "V99"], ["--jobs", "none"], ["--seeds", "3"]]) {
      const { status, stderr } = run(...flags)
      assert.strictEqual(status, 2, flags.join(" "))
      assert.include(stderr, "usage: npm run canaries")
    }
  })
})
