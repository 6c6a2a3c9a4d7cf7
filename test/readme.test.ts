/**
 * Runs the commands and examples of the README.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import * as LocalCluster from "./processes/LocalCluster.ts"

const root = resolve(import.meta.dirname, "..")
const readme = readFileSync(join(root, "README.md"), "utf8")

const blocks = (language: string): ReadonlyArray<string> =>
  [...readme.matchAll(new RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, "gs"))].map((match) => match[1] ?? "")

const sh = (command: string): string => execFileSync("sh", ["-c", command], { encoding: "utf8", timeout: 30_000 })

/**
 * Runs `titan dev` in its own process group, so that the test can send Ctrl-C to the whole group,
 * as a terminal does.
 */
const dev = (port: number, dataDir: string) =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const child = spawn(
        process.execPath,
        [join(root, "dist/main.js"), "dev", "--port", String(port), "--data-dir", dataDir, ...LocalCluster.patient],
        { stdio: ["ignore", "pipe", "pipe"], detached: true }
      )
      let output = ""
      const printed = new Promise<void>((resolvePrinted, reject) => {
        child.stdout.on("data", (chunk) => {
          output += String(chunk)
          if ((output.match(/curl -L/g) ?? []).length >= 3) resolvePrinted()
        })
        child.stderr.on("data", (chunk) => void (output += String(chunk)))
        child.once("exit", (code) => reject(new Error(`dev ended with ${code}: ${output}`)))
      })
      await printed
      return { child, output }
    }),
    ({ child }) =>
      Effect.sync(() => {
        if (child.exitCode === null && child.pid !== undefined) process.kill(-child.pid, "SIGKILL")
      })
  )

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

  it.live(
    "has a session that works on a cluster that `dev` starts, whose leader is killed, and that Ctrl-C stops",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const dataDir = mkdtempSync(join(tmpdir(), "titan-readme-"))
        yield* Effect.addFinalizer(() => Effect.sync(() => rmSync(dataDir, { recursive: true, force: true })))
        const port = yield* LocalCluster.freePorts(3)
        const { child, output } = yield* dev(port, dataDir)
        const onPorts = (line: string) => line.replaceAll(/:710(\d)/g, (_, digit) => `:${port + Number(digit) - 1}`)
        const lines = blocks("sh").join("\n").split("\n").filter((line) => line.startsWith("curl ")).map(onPorts)
        assert.strictEqual(lines.length, 2)
        const endpoints = [0, 1].map((i) => `http://127.0.0.1:${port + i}`).join(",")
        const example = (file: string) =>
          sh(`TITAN_ENDPOINTS=${endpoints} ${process.execPath} ${join(root, "examples", file)}`)
        const client = example("client.ts")
        assert.match(client, /^100 true\nnot applied: account\/7 has revision \d+; read it, and decide again\n$/)
        assert.strictEqual(example("increment.ts") + example("increment.ts"), "10 visits\n20 visits\n")
        const [put = "", get = ""] = lines.map((line) => line.replace("curl ", "curl -sS "))
        assert.match(sh(put), /^\{"revision":\d+\}$/)
        const { leader } = yield* LocalCluster.status(`http://127.0.0.1:${port}`)
        const pid = output.match(new RegExp(`^ {2}${leader?.id} .* process (\\d+)$`, "m"))?.[1]
        process.kill(Number(pid), "SIGKILL")
        const survivor = leader?.id === "n3" ? get.replace(`:${port + 2}`, `:${port + 1}`) : get
        // Without --fail, curl would also print the answers from before the election.
        assert.strictEqual(
          sh(survivor.replace("curl ", "curl --fail --retry 20 --retry-delay 1 --retry-all-errors ")),
          "hello"
        )
        const exited = once(child, "exit")
        if (child.pid !== undefined) process.kill(-child.pid, "SIGINT")
        const [code] = yield* Effect.promise(() => exited)
        assert.strictEqual(code, 0)
        for (const digit of [0, 1, 2]) {
          const url = `http://127.0.0.1:${port + digit}`
          assert.strictEqual((yield* Effect.flip(LocalCluster.status(url)))._tag, "NotReady")
        }
      })),
    { tags: "slow" }
  )
})
