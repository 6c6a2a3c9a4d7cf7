/**
 * Runs `examples/replica.ts` on real processes.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { type ChildProcessWithoutNullStreams, execFile, spawn, spawnSync } from "node:child_process"
import { join } from "node:path"
import { promisify } from "node:util"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"

const program = join(import.meta.dirname, "../../examples/replica.ts")
const ids = ["n1", "n2", "n3"]

/** Polling would slow down the start, and a request before this line may never get an answer. */
const listens = ({ stdout }: ChildProcessWithoutNullStreams) =>
  Effect.callback<void>((resume) => {
    let output = ""
    stdout.on("data", (bytes) => {
      output += bytes
      if (output.includes("Listening on")) resume(Effect.void)
    })
  })

describe("examples/replica.ts", () => {
  it.live("keeps its total when the leader is killed, and then all servers", () =>
    Effect.gen(function*() {
      const port = yield* LocalCluster.freePorts(3)
      const options = { cwd: yield* temporaryDirectory, env: { ...process.env, FIRST_PORT: String(port) } }
      const serve = (id: string) =>
        Effect.acquireRelease(
          Effect.sync(() => spawn(process.execPath, [program, "serve", id], options)),
          (child) => LocalCluster.stopped(child, "SIGKILL")
        ).pipe(Effect.tap(listens))
      const serveAll = Effect.forEach(ids, serve, { concurrency: "unbounded" })
      const ask = (...args: ReadonlyArray<string>) =>
        Effect.promise(async () => (await promisify(execFile)(process.execPath, [program, ...args], options)).stdout)
      const awaitLeader = Effect.forEach(ids, (_, i) => LocalCluster.status(`http://127.0.0.1:${port + i}`)).pipe(
        Effect.map((statuses) => statuses.findIndex(({ role }) => role === "Leader")),
        Effect.filterOrFail((index) => index >= 0),
        Effect.retry(Schedule.spaced("50 millis"))
      )

      const servers = yield* serveAll
      assert.strictEqual(yield* ask("add", "2"), "2\n")

      yield* LocalCluster.stopped(servers[yield* awaitLeader], "SIGKILL")
      assert.strictEqual(yield* ask("add", "3"), "5\n")

      for (const server of servers) yield* LocalCluster.stopped(server, "SIGKILL")
      yield* serveAll
      assert.strictEqual(yield* ask("read"), "5\n")
    }), { tags: "long/faults" })

  it.each([
    ["serve n4", `serve needs one of n1, n2, n3, but got "n4".`],
    ["add 1.5", `add needs a whole number of up to 15 digits, but got "1.5".`]
  ])("refuses %s, and lists its commands", (line, problem) => {
    const { status, stderr } = spawnSync(process.execPath, [program, ...line.split(" ")], {
      encoding: "utf8",
      timeout: 30_000
    })
    assert.strictEqual(status, 2)
    assert.include(stderr, `${problem}\n\nCommands:`)
  })
})
