/** @module-tag slow */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { cpSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { describeWith } from "../tools/describeWith.ts"
import * as Tools from "../tools/Tools.ts"
import * as Titan from "./titan.ts"

const old = (): Titan.Options => ({ node: Tools.pathOf("Node 20") })

const serve = Effect.gen(function*() {
  const port = yield* Titan.freePorts(1)
  const url = `http://127.0.0.1:${port}`
  const args = ["serve", "--id", "n1", "--peer", `n1=${url}`, "--data-dir", yield* Titan.directory]
  const server = yield* Titan.start(args, old())
  yield* Titan.untilStored(server, port)
  return { server, url }
})

describeWith(["Node 20"], "titan on an old version of Node", () => {
  it.live("exits with 2 outside of a clone, with one line that names the required version", () =>
    Effect.gen(function*() {
      const directory = yield* Titan.directory
      const program = join(directory, "dist/main.js")
      cpSync(Titan.mainPath, program)
      writeFileSync(join(directory, "package.json"), `{ "type": "module" }`)
      const { code, stderr } = yield* Titan.run(["--version"], { ...old(), program })
      assert.match(stderr, /^titan needs Node 22\.19 .*npm ci.*\n$/)
      assert.strictEqual(code, 2)
    }))

  it.live("passes on input, output, exit codes and signals in a clone", () =>
    Effect.gen(function*() {
      const { server, url } = yield* serve
      server.process.kill("SIGHUP")
      const command = ["lock", "a", "--endpoint", url, "--", "sh", "-c", "cat; echo $TITAN_RELAUNCHED; exit 7"]
      assert.deepInclude(yield* Titan.run(command, { ...old(), stdin: "tea" }), { code: 7, stdout: "tea\n" })
      server.process.kill("SIGTERM")
      assert.strictEqual((yield* server.ended).code, 0)
    }))

  it.live.each(["SIGKILL", "SIGUSR2"] as const)(
    "ends by %s, and leaves no server behind",
    (signal) =>
      Effect.gen(function*() {
        const { server } = yield* serve
        server.process.kill(signal)
        // This waits for both processes, because they share their output.
        yield* server.ended
        assert.strictEqual(server.process.signalCode, signal)
      })
  )
})
