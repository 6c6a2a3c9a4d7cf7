/**
 * Runs Titan on other runtimes than Node.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import * as Tools from "../tools/Tools.ts"

const { directory, freePorts, mainPath } = Titan

/** Options of `run` before the program's path. */
const runtimes = [["Deno", ["--allow-all"]], ["Bun", []]] as const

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
