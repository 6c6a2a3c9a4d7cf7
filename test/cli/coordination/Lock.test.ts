/**
 * Tests `titan lock` with commands that can't be run, and what it passes on to others.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { shareServer } from "../singleServer.ts"
import * as Titan from "../titan.ts"

const nowhere = { TITAN_ENDPOINTS: "http://127.0.0.1:1" }

const sharedServer = shareServer()

describe("titan lock", () => {
  it.live("refuses a command that can't be run before it asks for the lock", () =>
    Effect.gen(function*() {
      const directory = yield* Titan.directory
      const script = (name: string, text: string) => {
        const path = join(directory, name)
        writeFileSync(path, text, { mode: 0o755 })
        return path
      }
      const refusals = [
        [["lock", "a", "ls"], 2, /put the command after --, as in titan lock a -- COMMAND$/],
        [["lock", "a", "ls", "-x"], 2, /Did you mean this\?\n {4}titan lock NAME -- COMMAND/],
        [["lock", "a", "--wiat", "0"], 2, /Did you mean this\?\n {4}--wait/],
        [["lock", "a", "--"], 2, /put the command after --/],
        [["lock", "--", "no-such-program"], 2, /NAME is missing before --; write titan lock NAME -- COMMAND$/],
        [["elect", "--", "no-such-program", "-x"], 2, /NAME is missing before --; write titan elect NAME -- COMMAND$/],
        [
          ["cron", "a", "--", "no-such-program"],
          2,
          /JOB or SCHEDULE is missing .* titan cron JOB SCHEDULE -- COMMAND$/
        ],
        [["cron", "0 3 * * *", "--", "no such-program"], 2, /JOB or SCHEDULE is missing/],
        [["cron", "--", "no-such-program", "-x", "y"], 2, /JOB or SCHEDULE is missing/],
        [
          ["watch", "--", "no-such-program", "-x"],
          2,
          /PREFIX is missing before --; write titan watch PREFIX -- COMMAND$/
        ],
        [["lock", "a", "--", "no-such-program", "--", "-x"], 127, /no such program in PATH$/],
        [["lock", "a", "--", "no-such-program"], 127, /no such program in PATH$/],
        [["lock", "a", "--", "/no/such/file"], 127, /no such file$/],
        [["lock", "a", "--", "ls -l"], 127, /no such program in PATH; .* write them without quotes/],
        [["lock", "a", "--", "/"], 126, /not an executable file$/],
        [
          ["lock", "a", "--", script("windows", "#!/bin/sh\r\nls\r\n")],
          126,
          /its lines end as on Windows; convert it with dos2unix/
        ],
        [
          ["lock", "a", "--", script("missing", "#! /no/such -x\n")],
          126,
          /its first line names "\/no\/such", which does not exist$/
        ],
        [["watch", "a", "--", "/no/such/file"], 1, /no such file$/],
        [["cron", "a", "0", "3", "1", "*", "*", "--", "ls"], 2, /"0" has only one field: .* quotes/],
        [["lock", "a", "--ttl", "10", "--", "ls"], 2, /did you mean 10s\?$/],
        [["lock", "a", "--ttl", "5ms", "--", "ls"], 2, /--ttl 5ms: expected at least 1s$/],
        [["lock", "a", "--grace", "6s", "--", "ls"], 2, /at most half of --ttl$/],
        [["lock", "a", "--shared", "--once-per", "1min", "--", "ls"], 2, /not with --shared/],
        [["lock", "a", "--shared", "--permits", "2", "--", "ls"], 2, /--permits: not with --shared/],
        [["lock", "a", "b", "--permits", "2", "--", "ls"], 2, /need one name, not 2/],
        [["lock", "a", "--finish-within", "30", "--", "ls"], 2, /--finish-within 30: .* did you mean 30s\?$/],
        [["cron", "--pause"], 2, /--pause: name the job to pause$/],
        [["cron", "a", "--pause", "--resume"], 2, /give only one of them$/]
      ] as const
      for (const [args, exitCode, message] of refusals) {
        const { code, stderr } = yield* Titan.runHere(args, nowhere)
        assert.strictEqual(code, exitCode, args.join(" "))
        assert.match(stderr, message)
      }
    }).pipe(Effect.scoped))

  it.live("says why no server answered during a short wait", () =>
    Effect.gen(function*() {
      const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
      const { code, stderr } = yield* Titan.runHere(["lock", "a", "--wait", "100ms", "--endpoint", url, "--", "true"])
      assert.strictEqual(code, 124)
      assert.match(stderr, /within 100 ms; http:.*ECONNREFUSED/)
    }))

  it.live(
    "passes arguments, input, output and the exit code on, and prints nothing itself",
    () =>
      Effect.gen(function*() {
        const { titan, url } = yield* sharedServer
        const run = (flags: ReadonlyArray<string>, ...command: ReadonlyArray<string>) =>
          Titan.run(["lock", "a b", "--endpoint", url, ...flags, "--", ...command], { stdin: "input" })
        const script = "cat; printf '|%s' \"$@\" \"$TITAN_LOCK_NAME\"; exit 7"
        assert.deepStrictEqual(yield* run([], "sh", "-c", script, "sh", "$HOME *", "--json", ""), {
          code: 7,
          stdout: "input|$HOME *|--json||a b",
          stderr: ""
        })
        assert.strictEqual((yield* run([], "sh", "-c", "kill -9 $$")).code, 137)
        const once = ["--once-per", "100000h"]
        assert.deepInclude(yield* run(once, "echo", "first"), { code: 0, stdout: "first\n" })
        assert.deepInclude(yield* run(once, "echo", "second"), { code: 0, stdout: "" })
        assert.strictEqual((yield* titan("lock", "a b", "--list", "--json")).stdout, "{\"holders\":[],\"waiters\":[]}")
      }).pipe(Effect.scoped),
    { tags: "slow", timeout: 60_000 }
  )

  it.live("limits how many commands run with --permits, and takes several locks at once", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* sharedServer
      const flags = ["--endpoint", url, "--", "sh", "-c", "echo $TITAN_LOCK_NAME; exec sleep 60"]
      const start = (...args: ReadonlyArray<string>) =>
        Effect.tap(Titan.start(["lock", ...args, ...flags]), (program) => program.printed(/\n/))
      const codes = (...args: ReadonlyArray<string>) =>
        Effect.map(Titan.run(["lock", ...args, "--wait", "0", "--endpoint", url, "--", "true"]), ({ code }) => code)
      const limited = [yield* start("d", "--permits", "2"), yield* start("d", "--permits", "2")]
      assert.strictEqual(yield* codes("d", "--permits", "2"), 123)
      assert.match(
        (yield* titan("lock", "d", "--permits", "2", "--list")).stdout,
        /holds .* permit .*\nholds .* permit .*$/
      )
      const both = yield* start("a", "b")
      assert.deepStrictEqual([yield* codes("b"), yield* codes("c", "a"), yield* codes("c", "d")], [123, 123, 0])
      for (const program of [...limited, both]) program.process.kill("SIGTERM")
      assert.strictEqual((yield* both.ended).stdout, "a, b\n")
      for (const program of limited) yield* program.ended
      assert.strictEqual(yield* codes("d", "--permits", "2"), 0)
    }).pipe(Effect.scoped), { tags: "slow", timeout: 60_000 })

  it.live("passes a signal on once, and releases the lock after the command has ended", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* sharedServer
      const cwd = yield* Titan.directory
      for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
        const name = signal.slice(3)
        // The last pause leaves time for a second signal, which must not come.
        const script =
          `trap 'echo got ${name}; n=x$n' ${name}; echo ready; until test -e ${name}; do sleep 0.05; done; sleep 0.3; echo $n; exit 9`
        const lock = yield* Titan.start(["lock", "s", "--endpoint", url, "--", "sh", "-c", script], { cwd })
        yield* lock.printed(/ready/)
        lock.process.kill(signal)
        yield* lock.printed(/got/)
        assert.match((yield* titan("lock", "s", "--list")).stdout, /holds/)
        writeFileSync(join(cwd, name), "")
        assert.deepInclude(yield* lock.ended, { code: 9, stdout: `ready\ngot ${name}\nx\n` })
      }
    }).pipe(Effect.scoped), { tags: "slow", timeout: 60_000 })
})
