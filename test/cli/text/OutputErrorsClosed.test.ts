/**
 * Tests servers and commands whose terminal, log reader or disk goes away.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { execFile } from "node:child_process"
import { send } from "../../layers/httpRequests.ts"
import { directory, freePorts, mainPath, start } from "../titan.ts"

/** Runs a line of bash in which $TITAN runs the program. */
const bash = (line: string, env: Record<string, string> = {}) =>
  Effect.callback<{ readonly code: unknown; readonly stdout: string; readonly stderr: string }>((resume) => {
    const options = { env: { ...process.env, ...env, TITAN: `${process.execPath} ${mainPath}` } }
    execFile(
      "bash",
      ["-c", line],
      options,
      (error, stdout, stderr) => resume(Effect.succeed({ code: error === null ? 0 : error.code, stdout, stderr }))
    )
  })

const ask = (url: string, method = "GET", body?: string) =>
  Effect.promise((signal) => fetch(url, { method, signal, ...(body === undefined ? {} : { body }) }))

/** Makes the process report when it first listens for SIGHUP. */
const telling = `data:text/javascript,${
  encodeURIComponent(
    `process.on("newListener", (name) => { if (name === "SIGHUP") process.stderr.write("outlives hang-ups\\n") })`
  )
}`

describe("a server", () => {
  it.live("survives SIGHUP at any time after its start, and the end of its log's reader", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const url = `http://127.0.0.1:${port}`
      const args = [
        "serve",
        "--id",
        "n1",
        "--data-dir",
        yield* directory,
        "--peer",
        `n1=${url}`,
        "--allowed-host",
        "KV.example"
      ]
      const server = yield* start(args, { env: { NODE_OPTIONS: `--import=${telling}` } })
      yield* server.printed(/outlives hang-ups|listening/)
      server.process.kill("SIGHUP")
      yield* server.printed(/listening/)
      server.process.kill("SIGHUP")
      const put = Effect.filterOrFail(ask(`${url}/v1/kv/a`, "PUT", "x".repeat(1 << 20)), ({ status }) => status === 200)
      yield* Effect.retry(put, Schedule.spaced(50))
      server.process.stderr?.destroy()
      // Each request writes a line to the log.
      for (let i = 0; i < 3; i++) assert.strictEqual((yield* ask(`${url}/v1/snapshot`, "POST")).status, 200)
      assert.strictEqual((yield* ask(`${url}/v1/kv/a`)).status, 200)
      for (const [host, status] of [["kv.example:80", 200], ["other.example", 403]] as const) {
        assert.strictEqual((yield* send(`${url}/v1/status`, "GET", undefined, { host })).status, status)
      }
      // A command doesn't fail if its reader closes the pipe early.
      const cut = yield* bash("$TITAN get a | head -c 1; exit ${PIPESTATUS[0]}", { TITAN_ENDPOINTS: url })
      assert.deepStrictEqual(cut, { code: 0, stdout: "x", stderr: "" })
      const lost = yield* bash("$TITAN get a > /dev/full", { TITAN_ENDPOINTS: url })
      assert.strictEqual(lost.code, 1)
      assert.include(lost.stderr, "the output could not be written")
      server.process.kill("SIGTERM")
      assert.strictEqual((yield* server.ended).code, 0)
    }))
})

describe("titan dev", () => {
  it.live("stops its servers and exits when its terminal closes", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const dev = yield* start(["dev", "--nodes", "1", "--port", String(port), "--data-dir", yield* directory])
      yield* dev.printed(/Ctrl-C stops all/)
      dev.process.stdout?.destroy()
      dev.process.stderr?.destroy()
      dev.process.kill("SIGHUP")
      const isGone = Effect.promise(() => fetch(`http://127.0.0.1:${port}/livez`).then(() => false, () => true))
      yield* Effect.repeat(isGone, { until: (gone) => gone, schedule: Schedule.spaced(50) })
    }))
})

describe("a command", () => {
  it.live("fails if its output cannot be written, and says why", () =>
    Effect.gen(function*() {
      const { code, stderr } = yield* bash("$TITAN --version > /dev/full")
      assert.strictEqual(code, 1)
      assert.match(stderr, /^titan: the output could not be written: ENOSPC/)
    }))
})
