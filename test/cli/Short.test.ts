/**
 * Runs the same command lines with `dist/cli/short.cjs` and with the whole program. Everything that
 * a user can see must be the same.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import * as Commands from "../../src/cli/Commands.ts"
import * as ShortCommands from "../../src/cli/ShortCommands.ts"
import * as Titan from "./titan.ts"

/** Creates a build that has no script for short commands, and returns its main module. */
const wholeProgram = Effect.map(Titan.directory, (folder) => {
  mkdirSync(join(folder, "cli"))
  for (const path of ["cli/chunks", "cli/titan.cjs"]) {
    symlinkSync(join(dirname(Titan.mainPath), path), join(folder, path))
  }
  writeFileSync(join(folder, "package.json"), `{ "type": "module" }`)
  writeFileSync(join(folder, "main.js"), readFileSync(Titan.mainPath))
  return join(folder, "main.js")
})

interface Case {
  readonly args: ReadonlyArray<string>
  readonly options?: Titan.Options
}

/** Command lines that succeed, or that fail in each of the ways that have an exit code. */
const casesFor = (url: string, nobody: string, folder: string): ReadonlyArray<Case> => {
  const settings = join(folder, "titan.toml")
  writeFileSync(settings, `endpoints = ["${url}"]\n`)
  const misspelt = join(folder, "misspelt.toml")
  writeFileSync(misspelt, `endpoint = ["${url}"]\n`)
  const env = { TITAN_ENDPOINTS: url }
  return [
    { args: ["get", "k"], options: { env } },
    { args: ["get", "k", "--json"], options: { env } },
    { args: ["get", "k", "--endpoint", url, "--consistency", "stale", "--min-index", "1"] },
    { args: ["get", "missing"], options: { env } },
    { args: ["get", "missing", "--json"], options: { env } },
    { args: ["get", ""], options: { env } },
    { args: ["get"], options: { env } },
    { args: ["get", "k", "--jsn"], options: { env } },
    { args: ["get", "k", "extra"], options: { env } },
    { args: ["get", "k", "--timeout-ms", "soon"], options: { env } },
    { args: ["get", "k"], options: { env: { ...env, TITAN_TIMEOUT_MS: "soon" } } },
    { args: ["get", "k", "--endpoint", "n1"] },
    // The message has the reason of an attempt, so there must be time for one.
    { args: ["get", "k", "--endpoint", nobody, "--timeout-ms", "2000"] },
    { args: ["get", "k", "--token-file", join(folder, "none")], options: { env } },
    { args: ["get", "k"], options: { env: { ...env, TITAN_TOKEN: "two words" } } },
    { args: ["get", "k"], options: { env: { ...env, TITAN_ID: "n1", TITAN_DATA_DIR: folder } } },
    { args: ["get", "k"], options: { env: { ...env, TITAN_ENDPOINT: url } } },
    { args: ["get", "k", "--json"], options: { env: { ...env, TITAN_NOBODY: "1" } } },
    { args: ["get", "k", "--config", settings] },
    { args: ["get", "k", `--config=${misspelt}`] },
    { args: ["get", "k"], options: { env: { TITAN_CONFIG: settings } } },
    { args: ["get", "k"], options: { env: { TITAN_CONFIG: "" } } },
    { args: ["get", "--", "--config"], options: { env } },
    { args: ["get", "--help"] },
    { args: ["get", "--version"] },
    { args: ["get", "--completions", "bash"] },
    { args: ["put", "k", "--if-revision", "0", "new"], options: { env } },
    { args: ["put", "k", "v", "--if-revision", "-1"], options: { env } },
    { args: ["put", "--help"] },
    { args: ["delete", "missing"], options: { env } },
    { args: ["delete", "--help"] },
    { args: ["list"], options: { env } },
    { args: ["list", "--json", "--limit", "1"], options: { env } },
    { args: ["list", "--help"] }
  ]
}

const server = Effect.gen(function*() {
  const port = yield* Titan.freePorts(2)
  const url = `http://127.0.0.1:${port}`
  const nobody = `http://127.0.0.1:${port + 1}`
  const cwd = yield* Titan.directory
  const running = yield* Titan.start(["serve", "--id", "n1", "--data-dir", "n1", "--peer", `n1=${url}`], { cwd })
  yield* running.printed(/leads the cluster/)
  const { code } = yield* Titan.run(["put", "k", "– value –", "--endpoint", url])
  assert.strictEqual(code, 0)
  return { url, nobody }
})

describe("the script for short commands", () => {
  it("is part of the build, and its commands are subcommands", () => {
    assert.isTrue(existsSync(join(dirname(Titan.mainPath), "cli/short.cjs")), "run npm run build")
    for (const name of ShortCommands.names) assert.isTrue(Commands.isName(name), name)
  })

  /** Compares one of each `step` cases. */
  const compare = (step: number) =>
    Effect.gen(function*() {
      const program = yield* wholeProgram
      const { nobody, url } = yield* server
      const folder = yield* Titan.directory
      for (const { args, options } of casesFor(url, nobody, folder).filter((_, i) => i % step === 0)) {
        const both = [Titan.run(args, options), Titan.run(args, { ...options, program })] as const
        const [short, whole] = yield* Effect.all(both, { concurrency: 2 })
        assert.deepStrictEqual(short, whole, args.join(" "))
        assert.notStrictEqual(short.stdout + short.stderr, "", args.join(" "))
      }
    })

  it.live("prints the same and exits with the same code as the whole program", () => compare(1), {
    tags: "long/package"
  })

  it.live("does so for a sample of the command lines", () => compare(9), { tags: "slow" })

  it.live(
    "keeps the compiled code of a command that succeeded, and replaces damaged code",
    () =>
      Effect.gen(function*() {
        const { url } = yield* server
        const home = yield* Titan.directory
        const env = { XDG_CACHE_HOME: home, TITAN_ENDPOINTS: url }
        const files = () => existsSync(join(home, "titan")) ? readdirSync(join(home, "titan")) : []
        assert.strictEqual((yield* Titan.run(["get", "missing"], { env })).code, 3)
        assert.deepStrictEqual(files(), [])
        const found = yield* Titan.run(["get", "k"], { env })
        const [name = "", ...others] = files()
        assert.match(name, /^get-v/)
        assert.deepStrictEqual(others, [])

        const path = join(home, "titan", name)
        const code = readFileSync(path)
        assert.deepStrictEqual(yield* Titan.run(["get", "k"], { env }), found)
        assert.isTrue(readFileSync(path).equals(code), "the code was compiled again")
        code[code.length >> 1] = 0xff - (code[code.length >> 1] ?? 0)
        writeFileSync(path, code)
        assert.deepStrictEqual(yield* Titan.run(["get", "k"], { env }), found)
        assert.isFalse(readFileSync(path).equals(code), "the damaged code was kept")
      }),
    { tags: "slow" }
  )

  it.live(
    "succeeds if the cache can't be used, and keeps no code where others can write",
    () =>
      Effect.gen(function*() {
        const blocked = yield* Titan.directory
        const shared = yield* Titan.directory
        writeFileSync(join(blocked, "titan"), "a file in place of the directory")
        mkdirSync(join(shared, "titan"))
        chmodSync(join(shared, "titan"), 0o777)
        for (const home of [blocked, shared]) {
          const { code, stderr } = yield* Titan.run(["get", "--help"], { env: { XDG_CACHE_HOME: home } })
          assert.deepStrictEqual({ code, stderr }, { code: 0, stderr: "" })
        }
        if (process.platform !== "win32") assert.deepStrictEqual(readdirSync(join(shared, "titan")), [])
      }),
    { tags: "slow" }
  )
})
