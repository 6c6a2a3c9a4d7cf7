/**
 * Runs Titan on other runtimes than Node.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import * as Tools from "../tools/Tools.ts"

const { directory, freePorts, mainPath } = Titan

/** The permissions that the FAQ names. */
const denoFlags = ["--allow-net", "--allow-read", "--allow-write", "--allow-env", "--allow-sys", "--allow-run=flock"]

/** Options of `run` before the program's path. */
const runtimes = [["Deno", denoFlags], ["Bun", []]] as const

for (const [name, flags] of runtimes) {
  const start = (path: string, args: ReadonlyArray<string>, cwd: string) =>
    Titan.start([...flags, path, ...args], { node: Tools.pathOf(name), program: "run", cwd })

  describeWith([name], `on ${name}`, () => {
    it.live("a program without Effect is a server and a client", () =>
      Effect.gen(function*() {
        const url = `http://127.0.0.1:${yield* freePorts(1)}`
        const { ended } = yield* start(join(import.meta.dirname, "otherRuntime.ts"), [url], yield* directory)
        const { code, stderr, stdout } = yield* ended
        const expected = ["sent to ada", "locked", "reported", "watched greeting"]
        assert.deepStrictEqual([code, stdout.trim().split("\n")], [0, expected], stderr)
      }))

    it.live("titan serve stores what titan put writes, and stops with code 0", () =>
      Effect.gen(function*() {
        const cwd = yield* directory
        const url = `http://127.0.0.1:${yield* freePorts(1)}`
        const server = yield* start(mainPath, ["serve", "--id", "n1", "--peer", `n1=${url}`, "--data-dir", "data"], cwd)
        yield* server.printed(/leads the cluster/)
        const run = Effect.fnUntraced(function*(command: string, ...args: ReadonlyArray<string>) {
          const { ended } = yield* start(mainPath, [command, "--endpoint", url, ...args], cwd)
          return yield* ended
        })
        assert.deepInclude(yield* run("put", "greeting", "hello"), { code: 0, stderr: "" })
        assert.deepInclude(yield* run("get", "greeting"), { code: 0, stdout: "hello" })
        server.process.kill("SIGTERM")
        assert.strictEqual((yield* server.ended).code, 0)
      }))
  })
}

const refusal = Effect.fnUntraced(function*(flags: ReadonlyArray<string>, options: Titan.Options) {
  const serve = ["serve", "--id", "n1", "--peer", `n1=http://127.0.0.1:${yield* freePorts(1)}`, "--data-dir", "data"]
  const { ended } = yield* Titan.start([...flags, mainPath, ...serve], { ...options, cwd: yield* directory })
  const { code, stderr } = yield* ended
  return `${code} ${stderr.trim().split("\n").at(-1)}`
})

describeWith(["Deno"], "a server on Deno", () => {
  it.live("names a permission that it lacks", () =>
    Effect.gen(function*() {
      const flags = denoFlags.filter((flag) => flag !== "--allow-sys")
      const said = yield* refusal(flags, { node: Tools.pathOf("Deno"), program: "run" })
      assert.match(said, /^1 titan: Deno denies a permission: .*--allow-sys/)
    }))
})

it.live("a server under node --permission says that it does not run there", () =>
  Effect.gen(function*() {
    const said = yield* refusal(["--allow-fs-read=*", "--allow-fs-write=*"], { program: "--permission" })
    assert.match(said, /^2 titan: servers do not run under node --permission/)
  }))

it.live("a worker that may start no command says so before it takes a job", () =>
  Effect.gen(function*() {
    const work = ["queue", "work", "jobs", "--endpoint", `http://127.0.0.1:${yield* freePorts(1)}`, "--", "true"]
    const { ended } = yield* Titan.start(["--allow-fs-read=*", mainPath, ...work], { program: "--permission" })
    const { code, stderr } = yield* ended
    assert.deepStrictEqual([code, stderr.includes("needs --allow-child-process")], [126, true])
  }))
