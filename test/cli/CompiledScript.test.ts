/** Runs servers from `dist/cli/titan.cjs`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { cpSync, mkdirSync, readdirSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import * as Titan from "./titan.ts"

const start = Effect.fnUntraced(function*(options: Titan.Options) {
  const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
  const cwd = yield* Titan.directory
  const running = yield* Titan.start(["serve", "--id", "n1", "--data-dir", "n1", "--peer", `n1=${url}`], {
    ...options,
    cwd
  })
  yield* running.printed(/leads the cluster/)
  const stop = Effect.andThen(Effect.sync(() => running.process.kill("SIGTERM")), running.ended)
  return { url, stop }
})

describe("the script for servers", () => {
  it.live(
    "keeps the compiled code of a server that stops, and the next start accepts it",
    () =>
      Effect.gen(function*() {
        const env = { XDG_CACHE_HOME: yield* Titan.directory }
        const folder = join(env.XDG_CACHE_HOME, "titan")
        const files = () => readdirSync(folder).map((name) => [name.slice(0, 7), statSync(join(folder, name)).ino])
        const printed = yield* Titan.run(["serve", "--id", "n1", "--peer", "n1=http://127.0.0.1:1", "--print-config"], {
          env
        })
        assert.strictEqual(printed.code, 0)
        assert.deepStrictEqual(files(), [], "the code lacks the start of a server")

        assert.strictEqual((yield* (yield* start({ env })).stop).code, 0)
        const kept = files()
        assert.deepStrictEqual(kept.map(([name]) => name), ["serve-v"])
        assert.strictEqual((yield* (yield* start({ env })).stop).code, 0)
        assert.deepStrictEqual(files(), kept, "the code was compiled again")
      }),
    { tags: "slow" }
  )

  it.live("loads no module of Node that a plain server doesn't need", () =>
    Effect.gen(function*() {
      const hook = join(yield* Titan.directory, "hook.cjs")
      writeFileSync(hook, `process.on("exit", () => console.log(process.moduleLoadList.join("\\n")))`)
      const { stdout } = yield* (yield* start({ env: { NODE_OPTIONS: `--require ${hook}` } })).stop
      assert.match(stdout, /^NativeModule http$/m)
      assert.notMatch(stdout, /undici|NativeModule (?:http2|internal\/webstreams\/readablestream)$/m)
    }), { tags: "slow" })

  it.live("serves the dashboard and metrics after its code was removed from the disk", () =>
    Effect.gen(function*() {
      const folder = yield* Titan.directory
      for (const path of ["main.js", "cli/titan.cjs", "ui"]) {
        cpSync(join(dirname(Titan.mainPath), path), join(folder, path), { recursive: true })
      }
      writeFileSync(join(folder, "package.json"), `{ "type": "module" }`)
      const { url } = yield* start({ program: join(folder, "main.js") })
      rmSync(join(folder, "cli"), { recursive: true })
      for (const path of ["/ui/", "/metrics"]) {
        const { status } = yield* Effect.promise(() => fetch(url + path))
        assert.strictEqual(status, 200, path)
      }
    }), { tags: "slow" })
})

describe("the directory of compiled code", () => {
  it.live("loses the old code of other versions of Node, and nothing else", () =>
    Effect.gen(function*() {
      const env = { XDG_CACHE_HOME: yield* Titan.directory }
      const folder = join(env.XDG_CACHE_HOME, "titan")
      const other = `v22.0.1-${process.arch}`
      const own = `${process.version}-${process.arch}`
      const outdated = [`serve-${other}-17`, `serve-${other}-17.4242`, `get-${other}`, `${other}-0a1b2c3d-1000`]
      const kept = [`get-${own}`, "notes-v22.0.1.txt"]
      for (const name of [...outdated, ...kept]) {
        mkdirSync(join(folder, name), { recursive: true, mode: 0o700 })
        writeFileSync(join(folder, name, "code"), "")
        utimesSync(join(folder, name), 0, 0)
      }
      writeFileSync(join(folder, `put-${other}`), "")
      assert.strictEqual((yield* Titan.run(["get", "--help"], { env, node: process.execPath })).code, 0)
      assert.sameMembers(readdirSync(folder), [...kept, `put-${other}`, `help-${own}`])
    }))
})
