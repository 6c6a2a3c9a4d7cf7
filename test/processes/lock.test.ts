/**
 * Runs commands under locks while their holders are paused, killed or cut off. Every command keeps
 * writing its name to one file, so the order of the lines shows whether two have overlapped.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { existsSync, readFileSync, writeFileSync } from "node:fs"
import { createServer, Socket } from "node:net"
import { join } from "node:path"
import { serve } from "../cli/singleServer.ts"
import * as Titan from "../cli/titan.ts"
import { temporaryDirectory, withCluster } from "./withCluster.ts"

/** Writes the first line before the test learns that the command runs. */
const begin = "echo $0 >> lines; echo begun"

/** A command with a child that both ignore SIGTERM. Only SIGKILL ends them. */
const stubborn = `trap '' TERM; ${begin}; write() { while echo $0 >> lines; do sleep 0.02; done; }; write & write`

const short = "for i in 1 2 3 4 5; do echo $0 >> lines; sleep 0.02; done"

const waitMsMax = 120_000

const endpointsOf = (
  urls: ReadonlyArray<string>
) => ["--timeout-ms", "30000", ...urls.flatMap((url) => ["--endpoint", url])]

/** Starts commands under the lock `job` in one folder, and reads what they have written there. */
const workshop = Effect.gen(function*() {
  const cwd = yield* temporaryDirectory
  const lines = () => existsSync(join(cwd, "lines")) ? readFileSync(join(cwd, "lines"), "utf8").trim().split("\n") : []
  const starting =
    (called: string) => (urls: ReadonlyArray<string>, script: string, name: string, ...flags: ReadonlyArray<string>) =>
      Titan.start([called, "job", ...flags, ...endpointsOf(urls), "--", "sh", "-c", script, name], { cwd })
  /** The names in the order of the lines, each once for an uninterrupted series. */
  const series = () => lines().filter((line, i, all) => line !== all[i - 1])
  const finish = () => writeFileSync(join(cwd, "over"), "")
  return { start: starting("lock"), elect: starting("elect"), series, finish }
})

/**
 * Starts a server whose own URL leads to a proxy, so that its clients can be cut off. The server
 * itself listens at another address of this machine, which macOS doesn't have by default.
 */
const cuttable = Effect.gen(function*() {
  const port = yield* Titan.freePorts(1)
  const listen = `127.0.0.2:${port}`
  const proxied = `http://127.0.0.1:${port}`
  const direct = `http://${listen}`
  const sockets = new Set<Socket>()
  const proxy = createServer((socket) => {
    const next = new Socket().connect(port, "127.0.0.2")
    const close = () => void [socket, next].map((one) => one.destroy())
    for (const one of [socket, next]) sockets.add(one.on("error", close).on("close", close))
    socket.pipe(next)
    next.pipe(socket)
  })
  const cut = () => {
    proxy.close()
    for (const socket of sockets) socket.destroy()
  }
  yield* Effect.acquireRelease(Effect.sync(() => proxy.listen(port, "127.0.0.1")), () => Effect.sync(cut))
  const directory = join(yield* temporaryDirectory, "n1")
  const own = ["--id", "n1", "--peer", `n1=${proxied}`, "--listen", listen, "--data-dir", directory]
  const server = yield* Titan.start(["serve", ...own])
  yield* server.printed(/leads the cluster/)
  return { proxied, direct, cut }
})

describe("titan lock", () => {
  for (const signal of ["SIGSTOP", "SIGKILL"] as const) {
    it.live(
      `lets the next command start after ${signal} of the holder only when all its processes have ended`,
      () =>
        withCluster((cluster) =>
          Effect.scoped(Effect.gen(function*() {
            const { series, start } = yield* workshop
            const first = yield* start(cluster.urls, stubborn, "first", "--ttl", "4s")
            yield* first.printed(/begun/)
            const next = yield* start(cluster.urls, short, "next")
            first.process.kill(signal)
            assert.strictEqual((yield* next.ended).code, 0)
            first.process.kill("SIGCONT")
            assert.strictEqual((yield* first.ended).code, signal === "SIGSTOP" ? 121 : null)
            assert.deepStrictEqual(series(), ["first", "next"])
          }))
        ),
      { tags: signal === "SIGKILL" ? "slow" : "long/faults", timeout: waitMsMax }
    )
  }

  it.live("ends the command of a holder that is cut off before the next one starts", () =>
    Effect.gen(function*() {
      const { series, start } = yield* workshop
      const { cut, direct, proxied } = yield* cuttable
      const first = yield* start([proxied], stubborn, "first", "--ttl", "4s")
      yield* first.printed(/begun/)
      const next = yield* start([direct], short, "next")
      cut()
      const { code, stderr } = yield* first.ended
      assert.strictEqual(code, 121)
      assert.match(stderr, /no server confirmed its lease in time/)
      assert.strictEqual((yield* next.ended).code, 0)
      assert.deepStrictEqual(series(), ["first", "next"])
    }).pipe(Effect.scoped), waitMsMax)

  it.live(
    "keeps the lock and the command while all servers restart",
    () =>
      withCluster((cluster) =>
        Effect.scoped(Effect.gen(function*() {
          const { finish, series, start } = yield* workshop
          const until = `${begin}; while ! test -e over; do echo $0 >> lines; sleep 0.02; done`
          const first = yield* start(cluster.urls, until, "first", "--ttl", "40s")
          yield* first.printed(/begun/)
          const next = yield* start(cluster.urls, short, "next")
          yield* Effect.forEach(cluster.nodes, (node) => node.stop("SIGKILL"), { concurrency: "unbounded" })
          yield* Effect.forEach(cluster.nodes, (node) => node.start)
          yield* cluster.leader
          finish()
          assert.strictEqual((yield* first.ended).code, 0)
          assert.strictEqual((yield* next.ended).code, 0)
          assert.deepStrictEqual(series(), ["first", "next"])
        }))
      ),
    { tags: "long/faults", timeout: waitMsMax }
  )

  it.live(
    "runs a command of cron once, although two machines start it at the same time",
    () =>
      withCluster((cluster) =>
        Effect.scoped(Effect.gen(function*() {
          const { series, start } = yield* workshop
          const both = yield* Effect.forEach(
            ["a", "b"],
            (name) => start(cluster.urls, `${begin}; while ! test -e over; do sleep 0.02; done`, name, "--wait", "0")
          )
          const loser = yield* Effect.raceAllFirst(both.map(({ ended }) => ended))
          assert.strictEqual(loser.code, 123)
          assert.strictEqual(loser.stdout + loser.stderr, "")
          yield* Effect.raceAll(both.map(({ printed }) => printed(/begun/)))
          assert.strictEqual(series().length, 1)
        }))
      ),
    { tags: "long/cli", timeout: waitMsMax }
  )
})

describe("titan elect", () => {
  it.live(
    "runs the command on the next machine when the leader dies, and ends when the command does",
    () =>
      Effect.gen(function*() {
        const { url } = yield* serve([])
        const { elect, series } = yield* workshop
        const first = yield* elect([url], stubborn, "first", "--ttl", "4s")
        yield* first.printed(/begun/)
        const next = yield* elect([url], `${short}; exit 5`, "next")
        first.process.kill("SIGKILL")
        assert.strictEqual((yield* next.ended).code, 5)
        assert.deepStrictEqual(series(), ["first", "next"])
      }).pipe(Effect.scoped),
    waitMsMax
  )

  it.live(
    "stands again when it was paused for too long",
    () =>
      withCluster((cluster) =>
        Effect.scoped(Effect.gen(function*() {
          const { elect, series } = yield* workshop
          const script =
            `if test -e again; then exit 6; fi; touch again; ${begin}; while echo $0 >> lines; do sleep 0.02; done`
          const first = yield* elect(cluster.urls, script, "first", "--ttl", "4s")
          yield* first.printed(/begun/)
          const next = yield* elect(cluster.urls, short, "next")
          first.process.kill("SIGSTOP")
          assert.strictEqual((yield* next.ended).code, 0)
          first.process.kill("SIGCONT")
          assert.strictEqual((yield* first.ended).code, 6)
          assert.deepStrictEqual(series(), ["first", "next"])
        }))
      ),
    { tags: "long/faults", timeout: waitMsMax }
  )
})
