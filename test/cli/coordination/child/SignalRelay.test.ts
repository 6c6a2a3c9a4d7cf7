/**
 * Stops programs that run commands, as a service manager or a closed terminal does.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { createServer, type Socket } from "node:net"
import { join } from "node:path"
import { serve } from "../../singleServer.ts"
import * as Titan from "../../titan.ts"

const signals = ["SIGTERM", "SIGINT", "SIGHUP"] as const

/** A server that accepts connections and never answers. */
const silent = Effect.gen(function*() {
  const reached = yield* Deferred.make<void>()
  const sockets: Array<Socket> = []
  const server = createServer((socket) => {
    sockets.push(socket.on("error", () => {}))
    Deferred.doneUnsafe(reached, Effect.void)
  })
  const close = () => {
    server.close()
    for (const socket of sockets) socket.destroy()
  }
  const port = yield* Titan.freePorts(1)
  yield* Effect.acquireRelease(Effect.sync(() => server.listen(port, "127.0.0.1")), () => Effect.sync(close))
  return { endpoint: `http://127.0.0.1:${port}`, isReached: Deferred.await(reached) }
})

/** Repeats a command until its output matches. */
const shows = Effect.fnUntraced(function*(output: Effect.Effect<{ readonly stdout: string }>, pattern: RegExp) {
  while (!pattern.test((yield* output).stdout)) yield* Effect.sleep(50)
})

describe("a program that is asked to stop", () => {
  it.live("ends before a server has answered", () =>
    Effect.gen(function*() {
      for (
        const [args, expected] of [["lock a", 129], ["elect a", 0], ["cron a *_*_*_*_*", 0], ["watch a", 0]] as const
      ) {
        const { endpoint, isReached } = yield* silent
        const words = args.split(" ").map((word) => word.replaceAll("_", " "))
        const program = yield* Titan.start([
          ...words,
          "--endpoint",
          endpoint,
          "--timeout-ms",
          "60000",
          "--",
          "sleep",
          "60"
        ])
        yield* isReached
        program.process.kill("SIGHUP")
        assert.strictEqual((yield* program.ended).code, expected, args)
      }
    }).pipe(Effect.scoped), 120_000)

  it.live("leaves the queue at once", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      for (const called of ["lock", "elect"] as const) {
        const start = () =>
          Titan.start([called, "a", "--ttl", "1min", "--endpoint", url, "--", "sh", "-c", "echo begun; exec sleep 60"])
        const first = yield* start()
        yield* first.printed(/begun/)
        for (const signal of signals) {
          const waiting = yield* start()
          yield* shows(titan(called, "a", "--list"), /waits/)
          waiting.process.kill(signal)
          const { code } = yield* waiting.ended
          assert.strictEqual(code, called === "elect" ? 0 : signal === "SIGHUP" ? 129 : 130)
          assert.notMatch((yield* titan(called, "a", "--list")).stdout, /waits/)
        }
      }
    }).pipe(Effect.scoped), 120_000)

  it.live("has led an election, and succeeds unless its command fails", () =>
    Effect.gen(function*() {
      const { url } = yield* serve([])
      const codeAfter = Effect.fnUntraced(function*(signal: NodeJS.Signals, script: string) {
        const leader = yield* Titan.start(["elect", "a", "--endpoint", url, "--", "sh", "-c", script])
        yield* leader.printed(/begun/)
        leader.process.kill(signal)
        return (yield* leader.ended).code
      })
      for (const signal of signals) assert.strictEqual(yield* codeAfter(signal, "echo begun; exec sleep 60"), 0)
      const failing = "trap 'exit 5' TERM; echo begun; while :; do sleep 0.1; done"
      assert.strictEqual(yield* codeAfter("SIGTERM", failing), 5)
    }).pipe(Effect.scoped), { timeout: 120_000 })

  it.live("starts no more scheduled runs, and ends with those that last", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      const script =
        "trap 'echo stopping' TERM INT HUP; echo begun; for i in 1 2 3 4 5 6 7 8 9 10; do sleep 0.3; done; echo done"
      for (const signal of signals) {
        const flags = ["--overlap", "parallel", "--endpoint", url]
        const job = yield* Titan.start(["cron", signal, "* * * * * *", ...flags, "--", "sh", "-c", script])
        yield* job.printed(/begun\n[^]*begun/)
        job.process.kill(signal)
        const { code, stdout } = yield* job.ended
        const count = (word: string) => stdout.split("\n").filter((line) => line === word).length
        assert.deepStrictEqual([code, count("done")], [0, count("begun")])
        assert.isAtLeast(count("stopping"), 2)
        const shown = yield* titan("cron", signal)
        assert.notMatch(shown.stdout, /interrupted|running|planned/)
        assert.match(shown.stdout, /next run: none: no program has this job$/)
      }
    }).pipe(Effect.scoped), { timeout: 120_000 })

  it.live("ends the command for a change", () =>
    Effect.gen(function*() {
      const { url } = yield* serve([])
      const script = "trap 'echo ended; exit' TERM; echo begun; while :; do sleep 0.1; done"
      for (const signal of signals) {
        const watch = yield* Titan.start(["watch", "a", "--endpoint", url, "--", "sh", "-c", script])
        yield* watch.printed(/watching/)
        yield* Titan.run(["put", "a", signal, "--endpoint", url])
        yield* watch.printed(/^begun$/m)
        watch.process.kill(signal)
        assert.deepInclude(yield* watch.ended, { code: 0, stdout: "begun\nended\n" })
      }
    }).pipe(Effect.scoped), 120_000)
})

describe("a command with a time to finish", () => {
  /** Ends by itself when the file exists, and after a signal. */
  const script =
    "trap 'echo asked; exit 3' TERM INT; echo begun; while test ! -e \"$0\"; do sleep 0.05; done; echo done"
  const commands = [["lock a", 3], ["elect a", 3], ["cron a *_*_*_*_*_*", 0]] as const
  const start = Effect.fnUntraced(function*(called: string, url: string, time: string, file: string) {
    const words = called.split(" ").map((word) => word.replaceAll("_", " "))
    const program = yield* Titan.start(
      [...words, "--endpoint", url, "--finish-within", time, "--", "sh", "-c", script, file]
    )
    yield* program.printed(/begun/)
    return program
  })

  it.live("ends by itself, and counts as finished", () =>
    Effect.gen(function*() {
      const { directory, titan, url } = yield* serve([])
      for (const [called] of commands) {
        const file = join(directory, called.slice(0, 4))
        const program = yield* start(called, url, "1h", file)
        program.process.kill("SIGTERM")
        program.process.kill("SIGTERM")
        writeFileSync(file, "")
        assert.deepInclude(yield* program.ended, { code: 0, stdout: "begun\ndone\n" })
      }
      assert.match((yield* titan("cron", "a")).stdout, / finished /)
    }).pipe(Effect.scoped), 120_000)

  it.live("keeps its exit code if a signal arrives before the lock is released", () =>
    Effect.gen(function*() {
      const { server, url } = yield* serve([])
      for (const called of ["lock", "elect"]) {
        // The paused server does not answer the release.
        const command = ["sh", "-c", "echo begun; kill -STOP $0; exit 5", String(server.process.pid)]
        const program = yield* Titan.start([called, "a", "--endpoint", url, "--finish-within", "1h", "--", ...command])
        yield* program.printed(/begun/)
        const stopping = Effect.forever(Effect.delay(Effect.sync(() => program.process.kill("SIGTERM")), 200))
        assert.strictEqual((yield* Effect.raceFirst(program.ended, stopping)).code, 5, called)
        server.process.kill("SIGCONT")
      }
    }).pipe(Effect.scoped), 120_000)

  it.live("gets the signal when the time is over, or at a second signal", () =>
    Effect.gen(function*() {
      const { directory, titan, url } = yield* serve([])
      for (const [called, code] of commands) {
        for (const time of ["1ms", "1h"]) {
          const program = yield* start(called, url, time, join(directory, "none"))
          const stopping = Effect.sync(() => void program.process.kill("SIGINT"))
          yield* stopping
          const again = Effect.forever(Effect.delay(stopping, 200))
          yield* Effect.raceFirst(program.printed(/asked/), time === "1h" ? again : Effect.never)
          const { code: ended, stdout } = yield* program.ended
          assert.deepStrictEqual([ended, stdout], [code, "begun\nasked\n"], `${called} ${time}`)
        }
      }
      assert.notMatch((yield* titan("cron", "a")).stdout, /failed/)
    }).pipe(Effect.scoped), 120_000)
})
