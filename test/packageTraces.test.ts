/**
 * Checks that stack traces name the lines in `src`, with only the files of the package.
 *
 * @module-tag long/package
 */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { execFileSync, spawnSync } from "node:child_process"
import { cpSync, mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { pack } from "./packed.ts"

let folder: string

beforeAll(() => {
  // The plus sign has a meaning in regular expressions.
  folder = realpathSync(mkdtempSync(join(tmpdir(), "titan+traces-")))
  execFileSync("tar", ["-xzf", pack().path, "--strip-components=1"], { cwd: folder })
  symlinkSync(join(import.meta.dirname, "../node_modules"), join(folder, "node_modules"))
})

afterAll(() => rmSync(folder, { recursive: true, force: true }))

const node = (args: ReadonlyArray<string>) =>
  spawnSync(process.execPath, args, { cwd: folder, env: { XDG_CACHE_HOME: folder }, encoding: "utf8" })

/** Returns the standard error of a process that must crash. */
const crash = (args: ReadonlyArray<string>): string => {
  const { status, stderr } = node(args)
  assert.strictEqual(status, 1, stderr)
  return stderr
}

/** Returns the lines of `src` that the frames of a stack trace name. */
const linesOf = (trace: string): ReadonlyArray<string> =>
  [...trace.replaceAll(folder, "ROOT").matchAll(/ at .*ROOT\/(src\/\S+\.ts):(\d+):\d+/g)].map(([, file = "", line]) =>
    readFileSync(join(folder, file), "utf8").split("\n")[Number(line) - 1] ?? ""
  )

/** Returns the options that make Node run `code` first. */
const preload = (code: string): ReadonlyArray<string> => {
  writeFileSync(join(folder, "preload.cjs"), code)
  return ["--require", "./preload.cjs"]
}

/** Makes `OutputErrors.guard` throw, which runs outside of any fiber. */
const uncaught = `process.stdout.on = () => { throw new Error("planted") }`

/** Makes `Sources.unknownVariables` throw in the main fiber. */
const defect = `
const { entries } = Object
process.stdout.on = () => {
  Object.entries = (value) => {
    if ("XDG_CACHE_HOME" in value) throw new Error("planted")
    return entries(value)
  }
}`

describe("a stack trace names the line in `src`", () => {
  it.each(["titan-raft", "titan-raft/promise"])("for a program that imports %s", (name) => {
    const program = `import { Txn } from "${name}"; Txn.put("a", "b", { get lease() { throw new Error("planted") } })`
    writeFileSync(join(folder, "program.js"), program)
    assert.include(linesOf(crash(["--enable-source-maps", "program.js"]))[0], "Reflect.get(")
  })

  describe.each(["get", "status"])("for `titan %s`", (command) => {
    const args = ["dist/main.js", command, "--help"]

    it("after an uncaught error, also with compiled code from an earlier run", () => {
      const trace = crash([...preload(uncaught), ...args])
      assert.include(linesOf(trace)[0], "process.stdout.on(\"error\"")
      assert.include(linesOf(trace)[1], "OutputErrors.guard()")
      assert.isBelow(trace.length, 3000)
      assert.strictEqual(node(args).status, 0)
      assert.strictEqual(crash([...preload(uncaught), ...args]), trace)
    })

    it("after a defect", () => {
      const trace = crash([...preload(defect), ...args])
      assert.match(trace, /^titan: a defect/)
      assert.include(linesOf(trace)[0], "Object.entries(")
    })
  })

  it("for an error that `titan` survives, with --enable-source-maps", () => {
    const logs = preload(`process.stdout.on = () => console.error(new Error("planted").stack)`)
    const { stderr } = node(["--enable-source-maps", ...logs, "dist/main.js", "get", "--help"])
    assert.include(linesOf(stderr)[0], "process.stdout.on(\"error\"")
  })
})

it("a crash of `titan` names no line of `src` for the code of Effect", () => {
  // The first listener is Titan's, and the second is Effect's.
  const signals = preload(`process.on("newListener", (name) => {
    if (name === "SIGINT" && process.listenerCount(name) === 1) throw new Error("planted")
  })`)
  assert.match(crash([...signals, "dist/main.js", "--help"]), /process\.addListener .*\n.*titan\.cjs:\d+:\d+/)
})

it("a crash of `titan` writes the report that Node was asked for", () => {
  crash([
    "--report-uncaught-exception",
    "--report-filename=report.json",
    ...preload(uncaught),
    "dist/main.js",
    "--help"
  ])
  assert.include(readFileSync(join(folder, "report.json"), "utf8"), "Error: planted")
})

it("a crash of `titan` names the script if its map is gone", () => {
  cpSync(join(folder, "dist/main.js"), join(folder, "bare/main.js"))
  cpSync(join(folder, "dist/cli/titan.cjs"), join(folder, "bare/cli/titan.cjs"))
  assert.match(crash([...preload(uncaught), "bare/main.js", "--help"]), /^Error: planted\n.*\n.*titan\.cjs:\d+:\d+/)
})
