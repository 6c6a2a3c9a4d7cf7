/**
 * Runs the commands and examples of the README.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, globSync, readFileSync, symlinkSync } from "node:fs"
import { delimiter, join, resolve } from "node:path"
import { text } from "node:stream/consumers"
import { promisify } from "node:util"
import * as Titan from "./cli/titan.ts"
import * as Pages from "./docs/Pages.ts"
import { portsFrom } from "./docs/Shell.ts"
import { endGroup } from "./docs/Workshop.ts"
import * as LocalCluster from "./processes/LocalCluster.ts"

const root = resolve(import.meta.dirname, "..")
const readme = readFileSync(join(root, "README.md"), "utf8")

const blocks = (language: string): ReadonlyArray<string> =>
  [...readme.matchAll(new RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, "gs"))].map((match) => match[1] ?? "")

const blockWith = (words: string): string => blocks("sh").find((block) => block.includes(words)) ?? assert.fail(words)

/** `PATH` as a reader of the README has it, without the folders that `npm run` adds. */
const machinePath = (process.env["PATH"] ?? "").split(delimiter).filter((one) => !one.includes("node_modules"))
  .join(delimiter)

/**
 * Creates a folder like a clone after `npm ci`, with free ports instead of the default ones. Each
 * of its terminals has a process group, so that the test can send Ctrl-C to the whole group.
 */
const clone = Effect.gen(function*() {
  const cwd = yield* Titan.directory
  for (const name of ["dist", "examples", "node_modules"]) symlinkSync(join(root, name), join(cwd, name))
  const port = yield* LocalCluster.freePorts(3)
  const urls = [0, 1, 2].map((i) => `http://127.0.0.1:${port + i}`)
  const env = { ...process.env, PATH: machinePath, FIRST_PORT: String(port), TITAN_ENDPOINTS: urls.join(",") }
  const terminal = (commands: string) =>
    Effect.acquireRelease(
      Effect.sync(() => spawn("bash", ["-ec", portsFrom(port - 1).toFree(commands)], { cwd, env, detached: true })),
      endGroup
    )
  const run = Effect.fnUntraced(function*(commands: string) {
    const shell = yield* terminal(commands)
    const printed = Promise.all([text(shell.stdout), text(shell.stderr)])
    const [code] = yield* Effect.promise(() => once(shell, "exit"))
    if (code !== 0) yield* endGroup(shell)
    const [stdout, stderr] = yield* Effect.promise(() => printed)
    assert.strictEqual(code, 0, stdout + stderr)
    return stdout
  })
  return { cwd, env, port, run, terminal, urls }
})

/** Runs the first command of the README until it has printed its banner. */
const dev = Effect.fnUntraced(function*({ port, terminal }: Effect.Success<typeof clone>) {
  const command = blocks("sh")[0]?.trim().replace("npm ci && ", "")
  const child = yield* terminal(`exec ${command} --port ${port} ${LocalCluster.patient.join(" ")} 2>&1`)
  const output = yield* Effect.callback<string>((resume) => {
    let printed = ""
    child.stdout.on("data", (chunk) => {
      printed += String(chunk)
      if (printed.includes("-X DELETE")) resume(Effect.succeed(printed))
    })
    child.once("close", (code) => resume(Effect.die(new Error(`dev ended with ${code}: ${printed}`))))
  })
  return { child, output }
})

describe("the README", () => {
  it("names files that exist", () => {
    const links = [...readme.matchAll(/\]\((?!https?:)([^)#]+)\)/g)].map((match) => match[1] ?? "")
    assert.isAbove(links.length, 5)
    assert.deepStrictEqual(links.filter((link) => !existsSync(join(root, link))), [])
  })

  it("names scripts that package.json has, and its two commands", () => {
    const scripts: Record<string, string> = JSON.parse(readFileSync(join(root, "package.json"), "utf8")).scripts
    const named = [...readme.matchAll(/npm run (\w+)/g)].map((match) => match[1] ?? "")
    assert.deepStrictEqual(named.filter((name) => scripts[name] === undefined), [])
    assert.includeMembers(blocks("sh").map((block) => block.trim()), [
      "npm ci && node dist/main.js dev",
      "npm ci && npm test"
    ])
  })

  it("installs this version of Titan and the tested one of Effect, as all pages do", () => {
    const { devDependencies, version } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"))
    const pages = [...Pages.all, ...["README.md", "AGENTS.md"].map(Pages.pageOf)]
    const commands = pages.flatMap((page) => page.text.match(/^npm install .*/gm) ?? []).join("\n")
    assert.deepStrictEqual(new Set(commands.match(/titan-raft-\S+/g)), new Set([`titan-raft-${version}.tgz`]))
    assert.sameMembers(
      [...new Set(commands.match(/effect@\S+|@effect\/\S+/g))],
      ["effect", "@effect/platform-node", "@effect/platform-node-shared", "@effect/vitest"]
        .map((name) => `${name}@${devDependencies.effect}`)
    )
  })

  for (const leader of ["n1", "n2", "n3"]) {
    it.live(`has a session that works if ${leader} leads`, () =>
      Effect.gen(function*() {
        const here = yield* clone
        const { child, output } = yield* dev(here)
        assert.notInclude(output, "level=INFO")
        const example = (file: string) =>
          Effect.promise(async () => (await promisify(execFile)(process.execPath, [`examples/${file}`], here)).stdout)
        if (leader === "n2") {
          assert.match(
            yield* example("client.ts"),
            /^100 true\nnot applied: account\/7 has revision \d+; read it, and decide again\n$/
          )
          assert.strictEqual(yield* example("increment.ts"), "10 visits\n")
          assert.strictEqual(yield* example("increment.ts"), "20 visits\n")
        }

        yield* here.run(`node dist/main.js transfer-leader ${leader}`)
        assert.match(yield* here.run(blockWith("curl ")), /^\{"revision":\d+\}n1 leads in term \d+\nhello$/)
        assert.sameMembers(globSync(".titan/*.pid", here), [".titan/n2.pid", ".titan/n3.pid"])

        const exited = once(child, "exit")
        if (child.pid !== undefined) process.kill(-child.pid, "SIGINT")
        assert.deepStrictEqual(yield* Effect.promise(() => exited), [0, null])
        assert.deepStrictEqual(globSync(".titan/*.pid", here), [])
        for (const url of here.urls) assert.strictEqual((yield* Effect.flip(LocalCluster.status(url)))._tag, "NotReady")
      }), { tags: leader === "n2" ? "slow" : "long/tutorials" })
  }

  it.live("has a tally that works, and stops its servers", () =>
    Effect.gen(function*() {
      const { run } = yield* clone
      assert.strictEqual(yield* run(`${blockWith("replica.ts")}wait`), "2\n5\n")
    }), { tags: "slow" })
})
