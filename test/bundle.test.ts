/**
 * Bundles every public module, and a program that runs a server and a client, and runs the bundles
 * where no packages are installed. Also runs the published bundle of `titan-raft/promise`.
 *
 * @module-tag long/package
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import { cpSync, globSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { promisify } from "node:util"
import { rolldown } from "rolldown"
import { freePorts } from "./processes/LocalCluster.ts"

const root = resolve(import.meta.dirname, "..")
const manifest: { readonly exports: Readonly<Record<string, string | { readonly default?: string }>> } = JSON.parse(
  readFileSync(join(root, "package.json"), "utf8")
)

const modules = Object.fromEntries(
  Object.entries(manifest.exports).flatMap(([path, target]) =>
    typeof target === "string" || target.default === undefined
      ? []
      : [[path === "." ? "index" : path.slice(2), join(root, target.default)]]
  )
)

/** A program that imports every module and then runs the example program. */
const importing = [...Object.keys(modules), "program"].map((name) => `await import("./${name}.js")`).join("\n")

const emptyFolder = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "titan-bundle-"))),
  (folder) => Effect.sync(() => rmSync(folder, { recursive: true, force: true }))
)

/** Runs `main.js` in a folder, with a free address for a server. Returns its output. */
const runMain = Effect.fnUntraced(function*(folder: string, text: string) {
  writeFileSync(join(folder, "package.json"), `{ "type": "module" }`)
  writeFileSync(join(folder, "main.js"), text)
  const env = { TITAN_ENDPOINTS: `http://127.0.0.1:${yield* freePorts(1)}` }
  const { stdout } = yield* Effect.promise((signal) =>
    promisify(execFile)(process.execPath, ["main.js"], { cwd: folder, env, signal })
  )
  return stdout
})

const bundle = Effect.gen(function*() {
  const folder = yield* emptyFolder
  const warnings: Array<string> = []
  yield* Effect.promise(async () => {
    const input = { ...modules, program: join(import.meta.dirname, "fixtures/bundled.ts") }
    const onLog = (_: unknown, { message }: { readonly message: string }) => warnings.push(message)
    // With `tsconfig.json`, the bundler would take the sources instead of the build.
    const built = await rolldown({ input, cwd: root, tsconfig: false, platform: "node", onLog })
    await built.write({ dir: folder, format: "esm" })
    await built.close()
  })
  assert.deepStrictEqual(warnings, [])
  return folder
})

describe("an ES module bundle for Node", () => {
  it.live("contains every module, a server and a client, and needs no packages", () =>
    Effect.gen(function*() {
      assert.match(yield* runMain(yield* bundle, importing), /^hello from a bundle$/m)
    }), { tags: "slow" })
})

/** Removes the code while the server runs, as an installation of another version does. */
const replaced = `
import { rmSync } from "node:fs"
import { serve } from "./promise.js"

const url = process.env.TITAN_ENDPOINTS
const titan = await serve({ id: "n1", peers: { n1: url }, directory: "data" })
await titan.queue("emails").add("ada")
rmSync("promise", { recursive: true })

// A scrape lacks the queues if the server needs more than a second to read them.
let hasQueue = false
for (let count = 0; count < 30 && !hasQueue; count++) {
  hasQueue = (await (await fetch(url + "/metrics")).text()).includes('queue="emails"')
}
console.log(hasQueue, (await fetch(url + "/ui")).status)
await titan.close()
`

const withProfile = `
import { serve } from "./promise.js"

const url = process.env.TITAN_ENDPOINTS
Object.assign(process.env, { HOME: process.cwd(), AWS_PROFILE: "a", AWS_ENDPOINT_URL: url, AWS_EC2_METADATA_DISABLED: "true" })
await serve({ id: "n1", peers: { n1: url }, directory: "data", archive: "s3://bucket" })
  .then((titan) => titan.close(), (error) => console.log(error.message))
`

describe("the bundle for promises", () => {
  it(
    "loads the code for old SQL logs with the databases, because the package may be replaced later",
    { tags: "slow" },
    () => {
      const chunks = globSync(join(root, "dist/promise/chunks/*.js")).map((path) => readFileSync(path, "utf8"))
      const ofDatabases = chunks.find((code) => code.includes("the file of a database is damaged"))
      assert.isTrue(ofDatabases?.includes("a statement of the log may compute the format"))
    }
  )
})

describe("AWS's credential providers", () => {
  it.live("load from beside a bundle, which says so if they are missing", () =>
    Effect.gen(function*() {
      const folder = yield* emptyFolder
      for (const path of ["promise.js", "promise/chunks"]) {
        cpSync(join(root, "dist", path), join(folder, path), { recursive: true })
      }
      assert.include(yield* runMain(folder, withProfile), "Install titan-raft with its optional dependencies")
      symlinkSync(join(root, "node_modules"), join(folder, "node_modules"))
      assert.include(yield* runMain(folder, withProfile), "AWS_PROFILE names no profile")
    }), { tags: "slow" })
})

describe("node --eval", () => {
  it.live("loads the server with Effect, and runs the one with promises", () =>
    Effect.gen(function*() {
      const script = `require(${JSON.stringify(modules["Server"])})
require(${JSON.stringify(modules["promise"])})
  .serve({ id: "n1", peers: { n1: "http://127.0.0.1" }, directory: "data", listen: false })
  .then((titan) => titan.close().then(() => console.log(titan.id)))`
      const cwd = yield* emptyFolder
      const { stdout } = yield* Effect.promise((signal) =>
        promisify(execFile)(process.execPath, ["--eval", script], { cwd, signal })
      )
      assert.strictEqual(stdout, "n1\n")
    }), { tags: "slow" })
})

/** The machine has the installed Effect, and the server has the copy in the bundle. */
const withMachine = `
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Rpc from "effect/rpc/Rpc"
import * as Machine from ${JSON.stringify(modules["Machine"])}
import * as RaftClientHttp from ${JSON.stringify(modules["RaftClientHttp"])}
import { serve } from ${JSON.stringify(modules["promise"])}

const url = process.env.TITAN_ENDPOINTS
const counter = (added) =>
  Machine.make("counter", {
    commands: [Rpc.make("Add", { payload: { n: Schema.Int, ...added }, success: Schema.Int })],
    queries: [Rpc.make("Total", { success: Schema.Int })],
    event: Schema.Int
  }).implement({ state: Schema.Int, initial: 0 })({
    Add: (total, { n }) => Result.succeed({ state: total + n, result: total + n }),
    Total: (total) => Result.succeed(total)
  })

// The second release has a field that the log doesn't declare yet.
for (const machine of [counter({}), counter({ note: Schema.optional(Schema.String) })]) {
  const titan = await serve({ id: "n1", peers: { n1: url }, directory: "data", machines: { counter: machine } })
  const { client, layerClient } = machine.definition
  const total = await client.use((one) => one.Add({ n: 2, note: "a" }))
    .pipe(Effect.provide(layerClient()), Effect.provide(RaftClientHttp.layer({ endpoints: [url] })), Effect.runPromise)
  const headers = { "content-type": "application/json" }
  const answer = await fetch(url + "/v1/machines/counter/Add", { method: "POST", headers, body: '{"n":1}' })
  console.log(total, await answer.text())
  await titan.close()
}
`

describe("a server of titan-raft/promise", () => {
  it.live("runs a Machine", () =>
    Effect.gen(function*() {
      const folder = yield* emptyFolder
      symlinkSync(join(root, "node_modules"), join(folder, "node_modules"))
      assert.strictEqual(yield* runMain(folder, withMachine), "2 3\n5 6\n")
    }), { tags: "slow" })

  it.live(
    "serves metrics of queues and the dashboard after its code was removed from the disk",
    () =>
      Effect.gen(function*() {
        const folder = yield* emptyFolder
        for (const path of ["promise.js", "promise/chunks", "ui"]) {
          cpSync(join(root, "dist", path), join(folder, path), { recursive: true })
        }
        assert.strictEqual(yield* runMain(folder, replaced), "true 200\n")
      }),
    { tags: "slow" }
  )
})
