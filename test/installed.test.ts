/**
 * Installs the package from its tarball in an empty project, as a user would, then type-checks and
 * runs it with no other compiler settings than `strict` and NodeNext. Programs with promises also
 * run without Effect.
 *
 * After `npm ci` on the same machine, npm's cache has these packages; the registry is asked only
 * for the list of versions.
 *
 * @module-tag long/package
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { promisify, stripVTControlCharacters } from "node:util"
import * as titan from "./cli/titan.ts"
import * as TypeScriptExamples from "./docs/TypeScriptExamples.ts"
import { pack } from "./packed.ts"
import * as LocalCluster from "./processes/LocalCluster.ts"

const root = resolve(import.meta.dirname, "..")
const manifest: {
  readonly exports: Readonly<Record<string, unknown>>
  readonly devDependencies: Readonly<Record<string, string>>
} = JSON.parse(readFileSync(join(root, "package.json"), "utf8"))

const effect = manifest.devDependencies["effect"] ?? ""

/** The packages that a user installs beside Titan: Effect, a compiler and a test runner. */
const besideTitan = ["effect", "@effect/vitest", "typescript", "vitest"].map((name) =>
  `${name}@${manifest.devDependencies[name]}`
)

const npmInstall = ["install", "--prefer-offline", "--no-audit", "--no-fund"]

const project = Effect.acquireRelease(
  Effect.sync(() => {
    const folder = mkdtempSync(join(tmpdir(), "titan-installed-"))
    writeFileSync(join(folder, "package.json"), `{ "private": true, "type": "module" }`)
    const compilerOptions = { strict: true, module: "NodeNext", allowImportingTsExtensions: true, noEmit: true }
    writeFileSync(join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions }))
    return folder
  }),
  (folder) => Effect.sync(() => rmSync(folder, { recursive: true, force: true }))
)

const documented = TypeScriptExamples.examplesOf(TypeScriptExamples.allBlocks())

/** Examples to run here: those of README.md and AGENTS.md, and all that need a server. */
const shown = documented
  .filter(({ needs, path }) => needs === "server" || (needs === "nothing" && /^(?:README|AGENTS)\.md/.test(path)))

/** The tests in AGENTS.md import its machine. */
const imported = documented.filter(({ path }) => path === "AGENTS.md/stock.ts")

/** Programs in `examples/`: `clients` run when they are loaded, and `clusters` export a program. */
const clients = ["client.ts", "increment.ts"]
const clusters = ["bank", "flags", "job"]

/** The entries for Kysely and Drizzle need these libraries, and have a test of their own. */
const modules = Object.keys(manifest.exports).filter((path) =>
  !["./package.json", "./internal/*", "./kysely", "./drizzle"].includes(path)
)

/**
 * Returns one program that runs everything except the tests, because each start of a process takes
 * longer than most examples.
 */
const everything = (): string => {
  const names = modules.map((_, i) => `m${i}`)
  const programs = [...shown.map(({ path }) => path), ...clients].filter((path) => !path.endsWith(".test.ts"))
  return [
    "import { Console, Effect } from \"effect\"",
    ...modules.map((path, i) => `import * as ${names[i]} from "titan-raft${path.slice(1)}"`),
    ...clusters.map((name) => `import { program as ${name} } from "./${name}.ts"`),
    "// @ts-expect-error: only exported modules can be imported",
    `export type Inner = typeof import("titan-raft/dist/services/node/waiting/PendingRequests.js")`,
    `console.log([${names.join(", ")}].filter((module) => Object.keys(module).length > 0).length, "modules")`,
    ...programs.map((path) => `await import("./${path}")`),
    ...clusters.map((name) => `await Effect.runPromise(Effect.flatMap(${name}, Console.log))`)
  ].join("\n")
}

/** A CommonJS program that is a server. */
const served = `
const { serve } = require("titan-raft/promise")

const main = async () => {
  const titan = await serve({ id: "n1", peers: { n1: process.env.SERVED_URL }, directory: "served" })
  await titan.put("greeting", "hello")
  const { revision } = await titan.get("greeting")
  await titan.close({ finishWithin: "10 seconds" })
  console.log("served at revision", revision)
}

main()
`

/** A program without Effect. The compiler must refuse each line after `@ts-expect-error`. */
const plain = `
import { JobFailed, serve, Txn } from "titan-raft/promise"

const titan = await serve({ id: "n1", peers: { n1: process.env.SERVED_URL ?? "" }, directory: "plain" })
const { revision } = await titan.put("greeting", "hello")

export const mistakes = async (error: JobFailed) => {
  // @ts-expect-error: no duration
  await titan.queue("emails").add("ada", { delay: "10 moons" })
  // @ts-expect-error: a number, by a schema of Effect
  const text: string = (await titan.put("a", "b")).revision
  // @ts-expect-error: no field of an error class
  return [text, error.unknownField, (await titan.txn(Txn.all(Txn.get("a")))).results[0]?.text()]
}

async function overwrite() {
  await titan.put("greeting", "hi", { ifRevision: revision + 1 })
}

await overwrite().catch((error: Error) => console.log(error.stack))
await titan.close()
`

const printed = [
  new RegExp(`^${modules.length} modules$`, "m"),
  /^100 true\nnot applied: account\/7 has revision \d+; read it, and decide again$/m,
  /^10 visits$/m,
  /^done 70 30$/m,
  /^ada (?:true|false)$/m,
  /^run 2, on n\d$/m
]

/** Runs a command and returns its output; an error contains the whole output. */
const run = (folder: string, command: string, args: ReadonlyArray<string>, env: NodeJS.ProcessEnv = {}) =>
  Effect.promise(async () => {
    try {
      return (await promisify(execFile)(command, args, { cwd: folder, env: { ...process.env, ...env } })).stdout
    } catch (error) {
      const { stderr, stdout } = error as { readonly stdout: string; readonly stderr: string }
      throw new Error(`${command} ${args.join(" ")}\n${stdout}\n${stderr}`, { cause: error })
    }
  })

/** Runs `titan serve` from the installed package until the scope closes. */
const serve = Effect.fnUntraced(function*(folder: string, url: string) {
  const args = ["serve", "--id", "n1", "--peer", `n1=${url}`, "--listen", new URL(url).host, "--data-dir", "data"]
  const server = yield* titan.start(args, { cwd: folder, program: join(folder, "node_modules/.bin/titan") })
  yield* server.printed(/leads the cluster/)
})

/** The same settings in each format of `--config`. */
const settingsFiles = {
  "titan.toml": `id = "n1"\npeers = ["n1=http://127.0.0.1:7101"]\nsessions = 5\n`,
  "titan.yaml": "id: n1\npeers:\n  - n1=http://127.0.0.1:7101\nsessions: 5\n",
  "titan.json": `{ "id": "n1", "peers": ["n1=http://127.0.0.1:7101"], "sessions": 5 }`
}

const readsSettings = Effect.fnUntraced(function*(folder: string) {
  for (const [name, text] of Object.entries(settingsFiles)) {
    writeFileSync(join(folder, name), text)
    const printed = yield* run(folder, "node_modules/.bin/titan", ["serve", "--print-config", "--config", name])
    assert.match(printed, new RegExp(`^sessions = 5 +# ${name}$`, "m"))
  }
})

const servedUrl = Effect.map(LocalCluster.freePorts(1), (port) => ({ SERVED_URL: `http://127.0.0.1:${port}` }))

/** Writes the examples into a project that has Titan and Effect, and runs them with a server. */
const runsExamples = Effect.fnUntraced(function*(folder: string) {
  const url = `http://127.0.0.1:${yield* LocalCluster.freePorts(1)}`
  TypeScriptExamples.write([...shown, ...imported], folder, url)
  // The auction is a project of its own, with its own packages and options of the compiler.
  cpSync(join(root, "examples"), folder, { recursive: true, filter: (path) => path !== join(root, "examples/auction") })
  writeFileSync(join(folder, "everything.ts"), everything())
  cpSync(join(root, "test/fixtures/together.ts"), join(folder, "together.ts"))
  assert.strictEqual(yield* run(folder, "node", ["together.ts"], yield* servedUrl), "together: hello 5\n")

  yield* serve(folder, url)
  const said = yield* run(folder, "node", ["everything.ts"], { TITAN_ENDPOINTS: url })
  for (const expected of printed) assert.match(said, expected)
})

describe("installed in an empty project", () => {
  it.live(
    "programs with promises have types and stack traces without effect, and the examples run with it",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const folder = yield* project
        yield* run(folder, "npm", [...npmInstall, pack().path])
        assert.deepStrictEqual(["effect", "redis"].filter((name) => existsSync(join(folder, "node_modules", name))), [])
        yield* readsSettings(folder)

        writeFileSync(join(folder, "served.cjs"), served)
        assert.match(yield* run(folder, "node", ["served.cjs"], yield* servedUrl), /^served at revision \d+$/m)

        writeFileSync(join(folder, "plain.ts"), plain)
        yield* run(folder, join(root, "node_modules/.bin/tsc"), ["--types", "node"])
        const stack = yield* run(folder, "node", ["--enable-source-maps", "plain.ts"], yield* servedUrl)
        assert.match(stack, /^RevisionMismatch: not applied: /)
        assert.match(stack, /\(.*\/titan-raft\/src\/promise\/\w+\.ts:\d+/)
        assert.match(stack, /at async overwrite \(.*\/plain\.ts:\d+/)

        // pnpm and Yarn hoist the Effect 3 of another package, which exports each module by name.
        const hoisted = join(folder, "node_modules/effect")
        mkdirSync(hoisted)
        writeFileSync(join(hoisted, "package.json"), `{ "version": "3.0.0", "exports": { "./Duration": "./old.js" } }`)
        writeFileSync(join(hoisted, "old.d.ts"), "export type DurationInput = string")
        yield* run(folder, join(root, "node_modules/.bin/tsc"), ["--types", "node"])

        // Links are enough here, because the long checks install these packages.
        rmSync(hoisted, { recursive: true })
        for (const name of ["effect", "@effect"]) {
          symlinkSync(join(root, "node_modules", name), join(folder, "node_modules", name))
        }
        yield* runsExamples(folder)
      })),
    { timeout: 300_000 }
  )

  it.live("without effect, Kysely and Drizzle have types and run", () =>
    Effect.scoped(Effect.gen(function*() {
      const folder = yield* project
      const libraries = ["kysely", "drizzle-orm"].map((name) => `${name}@${manifest.devDependencies[name]}`)
      yield* run(folder, "npm", [...npmInstall, pack().path, ...libraries])
      assert.isFalse(existsSync(join(folder, "node_modules/effect")))
      cpSync(join(root, "test/fixtures/libraries.ts"), join(folder, "libraries.ts"))
      // The declarations of Drizzle import drivers that are not installed.
      yield* run(folder, join(root, "node_modules/.bin/tsc"), ["--types", "node", "--skipLibCheck"])
      assert.match(yield* run(folder, "node", ["libraries.ts"], yield* servedUrl), /^tea jam, 2 jobs$/m)
    })), { timeout: 300_000 })

  it.live(
    `with effect ${effect}, plain schemas have Effect's bytes and values`,
    () =>
      Effect.scoped(Effect.gen(function*() {
        const folder = yield* project
        const program = "test/services/machine/encoding/plain/differences.ts"
        for (const path of [program, "src/support", "src/services/machine/encoding"]) {
          cpSync(join(root, path), join(folder, path), { recursive: true })
        }
        yield* run(folder, "npm", [...npmInstall, `effect@${effect}`])
        const output = yield* run(folder, "node", [program, "500"])
        assert.match(output, /"agrees":true,"encoded":\d{4},"decoded":\d{4}/)
      })),
    { timeout: 300_000 }
  )

  it.live(
    `with effect ${effect}, every module loads, and the examples and a server run`,
    () =>
      Effect.scoped(Effect.gen(function*() {
        const folder = yield* project
        yield* run(folder, "npm", [...npmInstall, pack().path, ...besideTitan])
        // Fails if the installed packages do not fit together.
        yield* run(folder, "npm", ["ls", "--all"])
        assert.include(yield* run(folder, "npm", ["ls", "effect"]), ` effect@${effect}\n`)

        // Some examples import the first package themselves. By itself, it would take the latest
        // version of the second, which may need a newer `effect`.
        const platform = ["platform-node", "platform-node-shared"].map((name) => `@effect/${name}@${effect}`)
        yield* run(folder, "npm", [...npmInstall, ...platform])

        yield* runsExamples(folder)
        yield* run(folder, "npx", ["tsc"])
        assert.match(yield* run(folder, "npx", ["titan", "--version"]), /\d\.\d/)
        assert.match(yield* run(folder, "node", ["counter.ts"]), /^\{ total: 2, read: 2 \}$/m)

        // The README's test, and one with a simulation; the others run in the project itself.
        const tests = [
          "tally.test.ts",
          "counter.test.ts",
          ...shown.flatMap(({ path }) => path.endsWith(".test.ts") ? [path] : [])
        ]
        const tested = yield* run(folder, "npx", ["vitest", "run", "--no-isolate", "--testTimeout=60000", ...tests])
        assert.match(stripVTControlCharacters(tested), new RegExp(`Test Files +${tests.length} passed`))
      })),
    { timeout: 300_000 }
  )
})
