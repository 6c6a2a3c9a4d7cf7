/**
 * Runs databases in each form of `dist`, also after a program has bundled it again. Only a server
 * with databases may load SQLite.
 *
 * @module-tag long/package
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { execFile } from "node:child_process"
import { cpSync, mkdirSync, writeFileSync } from "node:fs"
import { join, resolve } from "node:path"
import { promisify } from "node:util"
import { build } from "rolldown"
import { connect } from "../src/promise.ts"
import { directory } from "./cli/titan.ts"
import { freePorts } from "./processes/LocalCluster.ts"

const root = resolve(import.meta.dirname, "..")

const probe =
  `process.on("exit", () => console.log("sqlite:", process.moduleLoadList.some((one) => /sqlite/.test(one))))`

/** Prints each module of databases that the process loads. */
const loadProbe = `require("node:module").registerHooks({
  load: (url, context, next) => (url.includes("/sql/") && console.log(url), next(url, context))
})`

/** With an argument, it removes Titan's code before it uses the database. */
const withPromises = `
import { rmSync } from "node:fs"
import { serve } from "./promise.js"

const [url, hasDatabase] = [process.env.TITAN_ENDPOINTS, process.argv.length > 2]
const databases = hasDatabase ? { shop: { migrations: "migrations" } } : {}
const options = { id: "n1", peers: { n1: url }, directory: "data-" + hasDatabase, client: { deadlineMs: 60000 } }
serve({ ...options, databases }).then(async (titan) => {
  if (hasDatabase) rmSync("promise", { recursive: true, force: true })
  const row = hasDatabase ? await titan.database("shop").get("select item from stock") : {}
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: '{"sql":"select 1"}' }
  if ((await fetch(url + "/v1/sql/shop", request)).status === 500) throw new Error("the route has failed")
  console.log(JSON.stringify(row))
  await titan.close()
})
`

const project = Effect.gen(function*() {
  const folder = yield* directory
  mkdirSync(join(folder, "migrations"))
  writeFileSync(join(folder, "migrations/1.sql"), "create table stock as select 'tea' as item")
  writeFileSync(join(folder, "package.json"), `{ "type": "module" }`)
  writeFileSync(join(folder, "probe.cjs"), probe)
  writeFileSync(join(folder, "main.js"), withPromises)
  for (const path of ["promise.js", "promise/chunks"]) {
    cpSync(join(root, "dist", path), join(folder, path), { recursive: true })
  }
  const url = `http://127.0.0.1:${yield* freePorts(1)}`
  const start = (args: ReadonlyArray<string>, signal: AbortSignal) =>
    promisify(execFile)(process.execPath, ["--require", "./probe.cjs", ...args], {
      cwd: folder,
      env: { TITAN_ENDPOINTS: url, HOME: folder },
      signal
    })
  return { folder, url, start }
})

type Project = Effect.Success<typeof project>

const check = Effect.fnUntraced(function*({ start }: Project, program: string) {
  const without = yield* Effect.promise((signal) => start([program], signal))
  assert.match(without.stdout, /^\{\}\nsqlite: false\n$/m)
  const { stderr, stdout } = yield* Effect.promise((signal) => start([program, "shop"], signal))
  assert.match(stdout, /^\{"item":"tea"\}\nsqlite: true\n$/m)
  assert.notInclude(without.stderr + stderr, "ExperimentalWarning")
})

const bundled = (input: string, file: string, format: "esm" | "cjs") =>
  Effect.promise(async () => {
    const output = { file, format, codeSplitting: false, minify: format === "cjs" }
    // With `tsconfig.json`, the bundler would take the sources instead of the build.
    await build({ input, cwd: root, tsconfig: false, platform: "node", logLevel: "silent", output })
    return file
  })

const withEffect = join(root, "test/fixtures/withDatabase.ts")

describe("a server runs its databases, and loads no SQLite without any", { timeout: 300_000 }, () => {
  it.live("with the modules for Effect", () => Effect.flatMap(project, (one) => check(one, withEffect)))

  it.live("and no rules for old logs, also after a restart", () =>
    Effect.gen(function*() {
      const { folder, start } = yield* project
      writeFileSync(join(folder, "probe.cjs"), loadProbe)
      for (let run = 0; run < 2; run++) {
        const { stdout } = yield* Effect.promise((signal) => start([withEffect, "shop"], signal))
        assert.include(stdout, "/sql/server/Replica.")
        assert.notInclude(stdout, "/sql/legacy/")
      }
    }))

  it.live("with titan-raft/promise, after its code was removed from the disk", () =>
    Effect.flatMap(project, (one) => check(one, "main.js")))

  it.live("in one ES module that has bundled the modules", () =>
    Effect.gen(function*() {
      const one = yield* project
      yield* check(one, yield* bundled(withEffect, join(one.folder, "one.js"), "esm"))
    }))

  it.live("in one minified script that has bundled titan-raft/promise", () =>
    Effect.gen(function*() {
      const one = yield* project
      yield* check(one, yield* bundled(join(one.folder, "main.js"), join(one.folder, "one.cjs"), "cjs"))
    }))

  it.live.each([false, true])("in titan serve, with a database: %s", (hasDatabase) =>
    Effect.gen(function*() {
      const { start, url } = yield* project
      const flags = ["--id", "n1", "--peer", `n1=${url}`, ...hasDatabase ? ["--database", "shop=migrations"] : []]
      const ended = start(
        [join(root, "dist/main.js"), "serve", "--data-dir", "n1", ...flags],
        yield* Effect.abortSignal
      )
      ended.catch(() => {})
      const titan = yield* Effect.acquireRelease(
        Effect.sync(() => connect({ endpoints: [url], deadlineMs: 60_000 })),
        (client) => Effect.promise(() => client.close())
      )
      yield* Effect.promise(() => titan.put("is", "up"))
      if (hasDatabase) {
        const row = yield* Effect.retry(
          Effect.tryPromise(() => titan.database("shop").get("select item from stock")),
          // A slow machine may need longer than the server lets clients wait.
          { while: ({ cause }) => /not applied yet/.test(String(cause)), schedule: Schedule.spaced(50) }
        )
        assert.deepStrictEqual(row, { item: "tea" })
      }
      ended.child.kill("SIGTERM")
      assert.strictEqual((yield* Effect.promise(() => ended)).stdout, `sqlite: ${hasDatabase}\n`)
    }))
})
