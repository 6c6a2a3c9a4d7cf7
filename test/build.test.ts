/** Checks the scripts of the build after interruptions, in a small copy of the project. */
import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join, resolve } from "node:path"
import { onTestFinished } from "vitest"
import * as Built from "../scripts/built.ts"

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
  const build = (meanwhile?: () => void): void => {
    const sources = Built.sourcesOf(folder)
    write("dist/main.js")
    write("dist/ui/dashboard.js")
    meanwhile?.()
    Built.record(folder, "code", sources)
  }
  const stage = () => Built.stageOf(folder, Built.sourcesOf(folder))
  return { build, path, run, stage, write, manifest: () => readFileSync(path("package.json"), "utf8") }
}

describe("a build", () => {
  it("counts only when it has ended", () => {
    const { build, stage } = project()
    build(() => assert.isUndefined(stage()))
    assert.strictEqual(stage(), "code")
  })

  it("doesn't count if one of its files is missing, changed or new", () => {
    const { build, path, stage, write } = project()
    const changes = [
      () => rmSync(path("dist/ui/dashboard.js")),
      () => write("dist/main.js", "x"),
      () => write("dist/a.js")
    ]
    for (const change of changes) {
      build()
      change()
      assert.isUndefined(stage())
    }
  })

  it("doesn't count if a source has changed during it", () => {
    const { build, stage, write } = project()
    build(() => write("src/main.ts", "changed"))
    assert.isUndefined(stage())
  })

  it("still counts while `npm pack` edits the manifest, but not with another version", () => {
    const { build, manifest, run, stage, write } = project()
    build()
    run("manifest.ts", "pack")
    assert.strictEqual(stage(), "code")
    write("package.json", JSON.stringify({ ...JSON.parse(manifest()), version: "9.0.0" }))
    assert.isUndefined(stage())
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
