/** Checks the scripts of the build after interruptions, in a small copy of the project. */
import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { cpSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join, resolve } from "node:path"
import { onTestFinished } from "vitest"

const root = resolve(import.meta.dirname, "..")

const project = () => {
  const folder = mkdtempSync(join(tmpdir(), "titan-build-"))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const path = (file: string): string => join(folder, file)
  const write = (file: string, text = ""): void => {
    mkdirSync(dirname(path(file)), { recursive: true })
    writeFileSync(path(file), text)
  }
  const run = (script: string, ...args: ReadonlyArray<string>): boolean =>
    spawnSync(process.execPath, [path(`scripts/${script}`), ...args]).status === 0
  for (const file of ["package.json", "scripts"]) cpSync(join(root, file), path(file), { recursive: true })
  write("src/main.ts")
  for (const file of globSync("**", { cwd: folder })) utimesSync(path(file), 1000, 1000)
  const build = (meanwhile?: () => void): void => {
    run("isBuilt.ts", "begin")
    write("dist/main.js")
    write("dist/ui/dashboard.js")
    meanwhile?.()
    run("isBuilt.ts", "end")
  }
  return { build, path, run, write, manifest: () => readFileSync(path("package.json"), "utf8") }
}

describe("a build", () => {
  it("counts only when it has ended, also if an earlier one was complete", () => {
    const { build, run } = project()
    build()
    assert.isTrue(run("isBuilt.ts"))
    build(() => assert.isFalse(run("isBuilt.ts")))
  })

  it("doesn't count if one of its files is missing", () => {
    const { build, path, run } = project()
    build()
    rmSync(path("dist/ui/dashboard.js"))
    assert.isFalse(run("isBuilt.ts"))
  })

  it("doesn't count if a source has changed during it", () => {
    const { build, run, write } = project()
    build(() => write("src/main.ts", "changed"))
    assert.isFalse(run("isBuilt.ts"))
  })
})

describe("package.json", () => {
  it("gets `prepare` back after an interrupted `npm pack`, and keeps later edits", () => {
    const { manifest, run, write } = project()
    const before = manifest()
    run("manifest.ts", "pack")
    assert.notInclude(manifest(), "\"prepare\"")
    write("package.json", manifest().replace("MIT", "edited"))
    run("manifest.ts", "pack")
    run("manifest.ts", "restore")
    assert.strictEqual(manifest(), before.replace("MIT", "edited"))
  })
})
