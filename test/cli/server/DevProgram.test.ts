/** @module-tag long/cli */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execSync } from "node:child_process"
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { delimiter, dirname, join } from "node:path"
import * as Titan from "../titan.ts"

/** A program that counts its starts in a field of the state. */
const counter = (field: string): string => `
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Rpc } from "effect/rpc"
import { Machine, Server } from "titan-raft"
const Starts = Machine.make("starts", { commands: [Rpc.make("Add", { success: Schema.Int })], queries: [Rpc.make("Get")] })
const StartsLive = Starts.implement({ state: Schema.Struct({ ${field}: Schema.Int }), initial: { ${field}: 0 } })({
  Add: (state) => Result.succeed({ state: { ${field}: state.${field} + 1 }, result: state.${field} + 1 }),
  Get: () => Result.void
})
const program = Effect.gen(function*() {
  yield* Console.log("${field} is", yield* (yield* Starts.client).Add())
  return yield* Server.running
})
const client = { deadlineMs: "30 seconds" }
NodeRuntime.runMain(Effect.provide(program, Machine.serve([StartsLive], (machines) => Server.layerConfig({ machines, client }))))
`

/** Starts a child that outlives it, and prints both ids and its variables. */
const parent = `
import { spawn } from "node:child_process"
const { pid } = spawn("sleep", ["600"], { stdio: "ignore" })
const { PORT, TITAN_DATA_DIR, TITAN_DEV_COPY, TITAN_ID } = process.env
console.log(TITAN_ID, PORT, TITAN_DATA_DIR, TITAN_DEV_COPY, "pids", process.pid, pid)
`

const project = Effect.fnUntraced(function*(program: string) {
  const cwd = yield* Titan.directory
  const root = join(dirname(Titan.mainPath), "..")
  mkdirSync(join(cwd, "node_modules"))
  symlinkSync(root, join(cwd, "node_modules/titan-raft"))
  for (const name of ["effect", "@effect"]) {
    symlinkSync(join(root, "node_modules", name), join(cwd, "node_modules", name))
  }
  const save = (text: string) => writeFileSync(join(cwd, "main.mjs"), text)
  save(program)
  const port = yield* Titan.freePorts(6)
  const dev = (flags: ReadonlyArray<string>, ...options: ReadonlyArray<string>) =>
    Titan.start(["dev", "--port", String(port), ...flags, "--", process.execPath, ...options, "main.mjs"], { cwd })
  return { cwd, dev, port, save }
})

/** A process that has ended is a zombie until it is reaped, which a container may never do. */
const isRunning = (pid: number): boolean => {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"))
  } catch {
    return false
  }
}

const pidsIn = (text: string): ReadonlyArray<number> =>
  Array.from(text.matchAll(/pids (\d+) (\d+)/g)).flatMap(([, ...pids]) => pids.map(Number))

const allStarted = /(?:pids \d+ \d+\n[^]*){3}/

const interrupt = ({ ended, process }: Titan.Running) =>
  Effect.andThen(Effect.sync(() => process.kill("SIGINT")), ended)

describe.skipIf(process.platform !== "linux")("titan dev with a program", () => {
  it.live("gives each copy its variables, survives the end of one, and leaves no process after Ctrl-C", () =>
    Effect.gen(function*() {
      const { cwd, dev, port } = yield* project(parent)
      const running = yield* dev([])
      const printed = yield* running.printed(allStarted)
      for (const n of [1, 2, 3]) {
        assert.include(printed, `n${n} | n${n} ${port + 2 + n} ${join(cwd, `.titan/n${n}`)} true `)
      }
      process.kill(Number(readFileSync(join(cwd, ".titan/n2.pid"), "utf8")), "SIGKILL")
      yield* running.printed(/n2 was stopped by SIGKILL/)
      assert.lengthOf(pidsIn(printed).filter(isRunning), 4)
      assert.strictEqual((yield* interrupt(running)).code, 0)
      assert.deepStrictEqual(pidsIn(printed).filter(isRunning), [])
    }))

  it.live("stops the copies if it is killed", () =>
    Effect.gen(function*() {
      const running = yield* (yield* project(parent)).dev([])
      const pids = pidsIn(yield* running.printed(allStarted))
      running.process.kill("SIGKILL")
      while (pids.some(isRunning)) yield* Effect.sleep("10 millis")
    }))

  it.live("fails when all copies have ended", () =>
    Effect.gen(function*() {
      const { code, stderr } = yield* (yield* (yield* project("process.exit(7)")).dev([])).ended
      assert.strictEqual(code, 1)
      assert.include(stderr, "all copies have stopped")
    }))

  it.live("deletes no data that it has not created", () =>
    Effect.gen(function*() {
      const { cwd, dev } = yield* project(parent)
      mkdirSync(join(cwd, ".titan/n1"), { recursive: true })
      const { code, stderr } = yield* (yield* dev(["--fresh"])).ended
      assert.strictEqual(code, 2)
      assert.include(stderr, "nothing was deleted")
      assert.isTrue(existsSync(join(cwd, ".titan/n1")))
    }))

  it.live.each(["n1", "n7"])(
    "deletes nothing if somebody else has created %s since its last run",
    (name) =>
      Effect.gen(function*() {
        const { cwd, dev } = yield* project("")
        yield* (yield* dev([])).ended
        const foreign = join(cwd, ".titan", name)
        rmSync(foreign, { recursive: true, force: true })
        mkdirSync(foreign)
        const { code, stderr } = yield* (yield* dev(["--fresh"])).ended
        assert.isTrue(existsSync(foreign))
        assert.strictEqual(code, 2)
        assert.include(stderr, `nothing was deleted, because ${foreign} has no record`)
      })
  )

  it.live(
    "keeps the data through an edit, and offers to delete it after an edit that is refused",
    () =>
      Effect.gen(function*() {
        const { dev, save } = yield* project(counter("first"))
        const watching = yield* dev(["--nodes", "1"], "--watch")
        yield* watching.printed(/first is 1/)
        save(`${counter("first")}// edited`)
        yield* watching.printed(/first is 2/)
        save(counter("second"))
        yield* watching.printed(/you can delete it instead: stop titan dev and start it again with --fresh/)
        yield* interrupt(watching)
        const fresh = yield* dev(["--nodes", "1", "--fresh"])
        yield* fresh.printed(/second is 1/)
        yield* interrupt(fresh)
      }),
    { timeout: 120_000 }
  )

  it.live("prints the address of an app only once it listens", () =>
    Effect.gen(function*() {
      const listen = `process.on("SIGUSR2", () => createServer().listen(process.env.PORT, "127.0.0.1").unref())`
      const { cwd, dev, port } = yield* project(`import { createServer } from "node:http"\n${listen}${counter("a")}`)
      const running = yield* dev(["--nodes", "1"])
      assert.notInclude(yield* running.printed(/The cluster runs[^]*Dashboard/), "app http")
      process.kill(Number(readFileSync(join(cwd, ".titan/n1.pid"), "utf8")), "SIGUSR2")
      yield* running.printed(new RegExp(`n1  app http://127.0.0.1:${port + 1}`))
      yield* interrupt(running)
    }))

  it.live("offers a command that starts a copy again in any folder, and without npm's PATH", () =>
    Effect.gen(function*() {
      const { cwd, port } = yield* project("")
      const tools = join(cwd, "node_modules/.bin")
      mkdirSync(tools)
      writeFileSync(join(cwd, "name.txt"), "shop")
      const tool = `#!/bin/sh\necho "$(cat name.txt) $TITAN_ID"\n[ $TITAN_ID = n1 ] || sleep 600\n`
      writeFileSync(join(tools, "tool"), tool, { mode: 0o755 })
      const env = { PATH: `${tools}${delimiter}${process.env["PATH"]}` }
      const running = yield* Titan.start(["dev", "--port", String(port), "--", "tool"], { cwd, env })
      const offer = /on its own:\n(.*)\n/
      const [, line = ""] = offer.exec(yield* running.printed(offer)) ?? []
      assert.strictEqual(execSync(line, { cwd: tmpdir(), encoding: "utf8" }), "shop n1\n")
      yield* interrupt(running)
    }))
})
