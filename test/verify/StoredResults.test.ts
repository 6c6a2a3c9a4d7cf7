import { assert, describe, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import { mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { onTestFinished } from "vitest"
import { changedSince } from "./checkout.ts"
import { StoredResults, timesOf } from "./StoredResults.ts"

const check = { part: "rest", name: "a", dependsOn: (file: string) => file.startsWith("a") }

const project = () => {
  const root = mkdtempSync(join(tmpdir(), "titan-verify-"))
  onTestFinished(() => rmSync(root, { recursive: true, force: true }))
  const git = (...args: ReadonlyArray<string>) =>
    execFileSync("git", args, { cwd: root, encoding: "utf8", stdio: "pipe" })
  const write = (file: string, text: string) => writeFileSync(join(root, file), text)
  git("init")
  for (const file of ["a", "b"]) write(file, file)
  utimesSync(join(root, "a"), 1000, 1000)
  git("add", ".")
  const run = (isPassed: boolean, meanwhile?: () => void): void => {
    const results = new StoredResults(root, "tools")
    meanwhile?.()
    results.record(check, isPassed)
    results.save()
  }
  return { git, root, run, write, isStored: (tools = "tools") => new StoredResults(root, tools).has(check) }
}

describe("a stored result", () => {
  it("counts only with the same inputs and tools", () => {
    const { isStored, root, run, write } = project()
    for (const change of [() => write("a", "changed"), () => write("a2", ""), () => rmSync(join(root, "a"))]) {
      run(true)
      write("b", String(change))
      assert.deepStrictEqual([isStored(), isStored("other tools")], [true, false])
      change()
      assert.isFalse(isStored())
    }
  })

  it("ends with a failure of its check", () => {
    const { isStored, run } = project()
    run(true)
    run(false)
    assert.isFalse(isStored())
  })

  it("is not written if an input was edited during the run", () => {
    const { isStored, run, write } = project()
    run(true, () => write("a", "repaired"))
    assert.isFalse(isStored())
    write("a", "a")
    assert.isFalse(isStored())
  })
})

it("the changes since a commit include edited, new and moved files", () => {
  const { git, root, write } = project()
  const tree = git("write-tree").trim()
  git("mv", "a", "moved")
  write("b", "edited")
  write("new ü", "")
  assert.sameMembers([...changedSince(root, tree)], ["a", "moved", "b", "new ü"])
})

it("a tool's folder changes with its files, and not with its own time", () => {
  const { root, write } = project()
  const before = timesOf(root)
  utimesSync(root, 2000, 2000)
  assert.deepStrictEqual(timesOf(root), before)
  write("a", "upgraded")
  assert.notDeepEqual(timesOf(root), before)
})
