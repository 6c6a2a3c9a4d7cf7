/**
 * Runs small checks that pass and fail in each way.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { type AddressInfo, createServer } from "node:net"
import { join, relative } from "node:path"
import { onTestFinished } from "vitest"
import { root } from "../imports.ts"
import type { Check, Work } from "./checks.ts"
import * as Pool from "./pool.ts"
import { Progress } from "./Progress.ts"

const checkOf = (name: string, work: Work, part = "rest"): Check => (
  { ...work, part, name, command: name, dependsOn: () => true }
)

const script = (text: string): Work => ({ _tag: "Script", args: ["--eval", text], hasServers: true })

const tests = (text: string): Work => {
  mkdirSync(join(root, ".cache"), { recursive: true })
  const folder = mkdtempSync(join(root, ".cache/pool-"))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, "a.js"), `import { afterAll, assert, it } from "vitest"\n${text}`)
  return { _tag: "Tests", file: relative(root, join(folder, "a.js")) }
}

describe("the pool", () => {
  it("blames each kind of failure on its own check", async () => {
    const tagged = tests(`it("a", () => {}); it("b", { tags: ["long", "cli"].join("/") }, () => assert.fail("wrong"))`)
    const checks = [
      checkOf("good script", script("")),
      checkOf("good test", tagged),
      checkOf("script", script("throw 'wrong'")),
      checkOf("long test", tagged, "cli"),
      checkOf("import", tests("throw new Error('wrong')")),
      checkOf("hook", tests(`it("a", () => {}); afterAll(() => assert.fail("wrong"))`)),
      checkOf(
        "rejection",
        tests(`it("a", () => { Promise.reject(new Error("wrong")); return new Promise(setImmediate) })`)
      )
    ]
    const seen: Record<string, string> = {}
    await Effect.runPromise(Pool.run(checks, ({ name }, { detail, isPassed }) => {
      seen[name] = isPassed ? "passed" : /wrong/.exec(detail)?.[0] ?? detail
    }))
    assert.deepStrictEqual(seen, {
      "good script": "passed",
      "good test": "passed",
      "script": "wrong",
      "long test": "wrong",
      "import": "wrong",
      "hook": "wrong",
      "rejection": "wrong"
    })
  })

  it.each([
    ["a plain value that nobody catches", `Promise.reject("wrong"); return new Promise(setImmediate)`, /wrong/],
    ["a dead worker", `process.kill(process.pid, "SIGKILL")`, /Worker/]
  ])("never lets a file pass after %s", async (_, body, expected) => {
    const details: Array<string> = []
    const checks = [checkOf("a", tests(`it("a", () => { ${body} })`))]
    await Effect.runPromise(Pool.run(checks, (_, { detail, isPassed }) => details.push(isPassed ? "passed" : detail)))
    assert.match(details[0] ?? "", expected)
  })

  it("kills the servers of a check at an interruption", async () => {
    const listener = createServer().listen(0, "127.0.0.1")
    onTestFinished(() => void listener.close())
    await once(listener, "listening")
    const { port } = listener.address() as AddressInfo
    const server = `net.connect(${port}, '127.0.0.1'); setTimeout(process.exit, 100_000)`
    const check = checkOf("a", script(`child_process.spawn(process.execPath, ["--eval", "${server}"])`))
    const fiber = Effect.runFork(Pool.run([check], () => {}))
    const [socket] = await once(listener, "connection")
    fiber.interruptUnsafe()
    assert.deepStrictEqual(await once(socket.resume(), "close"), [false])
  })

  it("has not passed after an interruption", async () => {
    const checks = [checkOf("short", script("")), checkOf("long", script("setTimeout(() => {}, 100_000)"))]
    const progress = new Progress(checks, new Set())
    const interruption = new AbortController()
    const run = Pool.run(checks, (check, result) => {
      progress.record(check, result)
      interruption.abort()
    })
    await Effect.runPromiseExit(run, { signal: interruption.signal })
    assert.isFalse(progress.isPassed)
    assert.match(progress.table(), /^rest +1 +0 +0 +1 /m)
  })
})
