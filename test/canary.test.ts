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
import { search } from "./canaries/search.ts"
import { occurrences, substituted } from "./canaries/substitute.ts"
import { type Finding, verdict } from "./canaries/verdict.ts"
import { root } from "./imports.ts"

const sourceOf = ({ file }: Canary): string => readFileSync(join(root, file), "utf8")

/**
 * The rules that are not implemented yet, out of thirty-six. A rule that enters the table
 * leaves this list and gets a canary.
 */
const later: ReadonlyArray<string> = []

const implemented = [...readFileSync(join(root, "docs/PROOF.md"), "utf8").matchAll(/^\| ([VLMR]\d+) \|/gm)]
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

  it("covers every rule of Raft and of durability, and no rule that is not implemented", () => {
    assert.isAtLeast(implemented.length, 23)
    const rules = new Set(canaries.map(({ rule }) => rule))
    const expected = [...implemented, "D1", "D2", "D3", "D4", "D5"]
    assert.deepStrictEqual(expected.filter((rule) => !rules.has(rule)), [])
    assert.deepStrictEqual(later.filter((rule) => rules.has(rule) || implemented.includes(rule)), [])
    assert.strictEqual(implemented.length + later.length, 39)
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

  it("only if the same check passes without the bug", () => {
    const found = { property: "the vote is kept", detail: "" }
    const report = { runs: 1, findings: [found], control: found, isLoaded: true }
    assert.include(verdict(canary, { _tag: "Reported", report }), {
      isCaught: false,
      found: "BROKEN without the bug: the vote is kept"
    })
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

  it("catches bugs with each kind of check, and fails if a canary only changes a comment", {
    tags: "long/tools",
    timeout: 120_000
  }, () => {
    const { status, stderr, stdout } = run("--only", "V8a,L6a,L6a-model,innocent", "--json")
    assert.strictEqual(stderr, "")
    const document: { readonly rows: ReadonlyArray<{ readonly canary: string; readonly isCaught: boolean }> } = JSON
      .parse(stdout.trimEnd().split("\n").at(-1) ?? "")
    assert.deepStrictEqual(
      Object.fromEntries(document.rows.map(({ canary, isCaught }) => [canary, isCaught])),
      { "V8a": true, "L6a": true, "L6a-model": true, "innocent": false }
    )
    assert.strictEqual(status, 1)
  })

  it("keeps each bug out of the modules of other canaries, and of the runs without one", { tags: "slow" }, () => {
    const program = `
      import { byId } from "./test/canaries/canaries.ts"
      import { enable, importWithBug, importWithoutBug } from "./test/canaries/substitute.ts"
      enable()
      for (const [load, id] of [[importWithBug, "V8a"], [importWithBug, "V8b"], [importWithoutBug, "V8a"]]) {
        const { defaults } = await load("src/domain/Settings.ts", byId(id))
        console.log(\`\${defaults.preVote} \${defaults.checkQuorum}\`)
      }`
    const { stdout } = spawnSync(process.execPath, ["--eval", program], { cwd: root, encoding: "utf8", env })
    assert.strictEqual(stdout, "false true\ntrue false\ntrue true\n")
  })

  it.each([
    ["runs only the stored seed if that catches the bug", 9, [9]],
    ["searches from the first seed if the stored one does not", 2, [2, 1, 3, 4]],
    ["tries further seeds if another check finds the bug first", undefined, [1, 2, 3, 4]]
  ])("%s", (_, stored, expected) => {
    const broken: Record<number, string> = { 3: "other", 4: "wanted", 9: "wanted" }
    const tried: Array<number> = []
    const { seed } = search({ ...innocent, property: /wanted/ }, { seedsMax: 20, stored }, (one) => {
      tried.push(one)
      return broken[one] === undefined ? undefined : { property: broken[one], detail: "" }
    })
    assert.deepStrictEqual([tried, seed], [expected, expected.at(-1)])
  })

  it("reports wrong arguments", { tags: "slow" }, () => {
    for (const flags of [["--only", "V99"], ["--jobs", "none"], ["--seeds", "3"]]) {
      const { status, stderr } = run(...flags)
      assert.strictEqual(status, 2, flags.join(" "))
      assert.include(stderr, "usage: npm run canaries")
    }
  })
})
