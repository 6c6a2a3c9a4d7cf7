/**
 * Runs commands for jobs, as processes on one machine.
 *
 * @module-tag long/cli
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { connect } from "../../../src/promise.ts"
import { serve } from "../singleServer.ts"
import * as Titan from "../titan.ts"

/** Starts a server, and returns functions for workers that append to a file. */
const setUp = Effect.gen(function*() {
  const { titan, url } = yield* serve([])
  const cwd = yield* Titan.directory
  const log = join(cwd, "log")
  writeFileSync(log, "")
  return {
    cwd,
    lines: () => readFileSync(log, "utf8").trim().split("\n"),
    add: (...args: ReadonlyArray<string>) => titan("queue", "add", "a", ...args),
    titan,
    url,
    work: (script: string, ...flags: ReadonlyArray<string>) =>
      Titan.start(["queue", "work", "a", ...flags, "--endpoint", url, "--", "sh", "-c", script], { cwd })
  }
})

const until = Effect.fnUntraced(function*(isTrue: () => boolean) {
  while (!isTrue()) yield* Effect.sleep(20)
})

interface Job {
  readonly id: string
  readonly state: string
  readonly attempts: number
  readonly error?: string
  readonly result?: unknown
}

describe("titan queue work", () => {
  it.live("gives a parent the results of its children, which get shows", () =>
    Effect.gen(function*() {
      const { titan, url, work } = yield* setUp
      yield* work(`cat "\${TITAN_JOB_CHILDREN_FILE:--}"`)
      const client = yield* Effect.acquireRelease(
        Effect.sync(() => connect({ endpoints: [url] })),
        (one) => Effect.promise(() => one.close())
      )
      const children = [{ payload: { a: 1 }, id: "first" }, { payload: "text" }]
      assert.deepStrictEqual(
        yield* Effect.promise(() => client.queue("a").run("root", { id: "r", children })),
        [{ a: 1 }, "text"]
      )
      assert.match((yield* titan("queue", "get", "a", "r")).stdout, /^child +a first completed$/m)
    }))

  it.live("stores the results of commands, and how they have failed", () =>
    Effect.gen(function*() {
      const { add, titan, work } = yield* setUp
      const script = `read -r what
        case "$what $TITAN_JOB_ATTEMPT" in
          "sum "*) echo '{"sum":6}';;
          "wrong "*) echo "no such address" >&2; exit 65;;
          "lines "*) printf 'one\\ntwo\\n' >&2; exit 65;;
          "later 1") exit 75;;
          "slow "*) sleep 60;;
          "big "*) printf %1100000s x;;
          *) echo "$TITAN_JOB_QUEUE $TITAN_JOB_ID $TITAN_JOB_ATTEMPT/$TITAN_JOB_ATTEMPTS";;
        esac`
      for (const id of ["wrong", "later"]) yield* add(id, "--id", id, "--attempts", "3", "--backoff", "0")
      yield* add("slow", "--id", "slow", "--attempts", "1", "--time-limit", "1ms")
      yield* add("big", "--id", "big")
      const worker = yield* work(script, "--concurrency", "4")
      assert.strictEqual((yield* add("sum", "--wait")).stdout, "{\"sum\":6}")
      const failure = yield* add("wrong", "--wait")
      assert.strictEqual(failure.code, 1)
      assert.match(failure.stderr, / has failed after 1 attempt: Unrecoverable: exit code 65: no such address\n?$/)
      assert.match((yield* add("lines", "--wait")).stderr, /: one\ntwo\n.* has failed after 1 attempt: .*: one\n?$/)
      yield* worker.printed(/a later 2\/3/)
      let jobs: ReadonlyArray<Job> = []
      while (jobs.filter(({ state }) => state === "failed" || state === "completed").length < 7) {
        jobs = JSON.parse((yield* titan("queue", "list", "a", "--json")).stdout)
      }
      const shown = jobs.filter(({ id }) => id.length < 10).map(({ attempts, error, id, result, state }) => [
        id,
        state,
        attempts,
        error?.replace(/; store it elsewhere.*/, "") ?? result
      ])
      assert.sameDeepMembers(shown, [
        ["later", "completed", 2, "a later 2/3"],
        ["wrong", "failed", 1, "Unrecoverable: exit code 65: no such address"],
        ["big", "failed", 1, "the work is done, but its result is too large"],
        ["slow", "failed", 1, "JobTimedOut: the attempt was ended after its time limit of 1 ms"]
      ])
    }).pipe(Effect.scoped), 60_000)

  it.live("is killed, and another one runs its job after the command has ended", () =>
    Effect.gen(function*() {
      const { add, lines, titan, work } = yield* setUp
      const script = `trap 'echo stopped >> log; exit 1' TERM
        echo "$TITAN_JOB_ATTEMPT" >> log
        [ "$TITAN_JOB_ATTEMPT" = 2 ] || { sleep 60 & wait; }`
      yield* add("job", "--id", "job")
      const killed = yield* work(script, "--ttl", "4s")
      yield* until(() => lines().includes("1"))
      yield* work(script, "--ttl", "4s")
      killed.process.kill("SIGKILL")
      yield* until(() => lines().includes("2"))
      assert.deepStrictEqual(lines(), ["1", "stopped", "2"])
      const isCompleted = Effect.map(
        titan("queue", "get", "a", "job"),
        ({ stdout }) => /^state +completed$/m.test(stdout)
      )
      while (!(yield* isCompleted)) {
        yield* Effect.sleep(20)
      }
    }).pipe(Effect.scoped), 60_000)

  it.live("is paused, and another one runs its job after the command has ended", () =>
    Effect.gen(function*() {
      const { add, lines, work } = yield* setUp
      const script = `trap '' TERM
        echo "$TITAN_JOB_ATTEMPT" >> log
        while [ "$TITAN_JOB_ATTEMPT" = 1 ]; do echo 1 >> log; sleep 0.02; done
        sleep 0.5; echo end >> log`
      yield* add("job")
      const paused = yield* work(script, "--ttl", "6s")
      // Shortly before a renewal, the lease has the least time left.
      yield* until(() => lines().length > 70)
      paused.process.kill("SIGSTOP")
      yield* work(script, "--ttl", "6s")
      yield* until(() => lines().includes("end"))
      assert.deepStrictEqual(lines().slice(-2), ["2", "end"])
    }).pipe(Effect.scoped), { tags: "long/cli", timeout: 60_000 })

  it.live(
    "returns a job without counting the attempt if a signal stops both it and the command",
    () =>
      Effect.gen(function*() {
        const { add, titan, work } = yield* setUp
        yield* add("job", "--id", "job", "--attempts", "1")
        const stops = [
          "kill -TERM $PPID",
          "kill -INT $PPID",
          "kill -HUP $PPID",
          "trap 'exit 1' TERM; kill -TERM $PPID",
          // A service manager may signal the command first.
          "(sleep 0.02; kill -TERM $PPID) > /dev/null 2>&1 & kill -TERM $$"
        ]
        for (const stop of stops) {
          const worker = yield* work(`${stop}; while :; do sleep 0.05; done`)
          assert.strictEqual((yield* worker.ended).code, 0, stop)
          const job: Job = JSON.parse((yield* titan("queue", "get", "a", "job", "--json")).stdout)
          assert.deepInclude(job, { state: "waiting", attempts: 0 }, stop)
        }
        const failing = yield* work("kill -TERM $PPID; sleep 0.2; exit 1", "--finish-within", "1min")
        assert.match((yield* failing.ended).stderr, /has failed in attempt 1 of 1/)
      }).pipe(Effect.scoped),
    { tags: "long/cli", timeout: 60_000 }
  )

  it.live(
    "takes the limits of all workers, and runs only the latest payload of a debounced job",
    () =>
      Effect.gen(function*() {
        const { add, lines, work } = yield* setUp
        const first = yield* add("first", "--debounce", "key", "--delay", "1h")
        assert.strictEqual((yield* add("second", "--debounce", "key", "--delay", "1h")).stdout, first.stdout)
        yield* work("tee -a log", "--total-concurrency", "2", "--group-rate", "10/1s", "--jitter", "1s")
        const bounded = ["--delay", "1h", "--max-delay", "10ms"]
        assert.strictEqual(
          (yield* add("third", "--debounce", "key", ...bounded, "--group", "ada", "--wait")).stdout,
          "third"
        )
        assert.deepStrictEqual(lines(), ["third"])
      }).pipe(Effect.scoped),
    60_000
  )

  it.live("keeps a result as large as the servers allow", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve(["--value-bytes-max", String(4 << 20)])
      const script = `head -c ${2 << 20} /dev/zero | tr '\\0' x`
      yield* Titan.start(["queue", "work", "a", "--endpoint", url, "--", "sh", "-c", script])
      assert.strictEqual((yield* titan("queue", "add", "a", "job", "--wait")).stdout.length, 2 << 20)
    }).pipe(Effect.scoped), 60_000)

  it.live("lets the command finish when it is asked to stop, and begins no other one", () =>
    Effect.gen(function*() {
      const { add, cwd, lines, titan, work } = yield* setUp
      for (const id of ["first", "second"]) yield* add(id, "--id", id)
      const script = "cat >> log; echo >> log; while [ ! -e go ]; do sleep 0.02; done"
      const worker = yield* work(script, "--finish-within", "1min")
      yield* until(() => lines().includes("first"))
      worker.process.kill("SIGTERM")
      writeFileSync(join(cwd, "go"), "")
      assert.strictEqual((yield* worker.ended).code, 0)
      const jobs: ReadonlyArray<Job> = JSON.parse((yield* titan("queue", "list", "a", "--json")).stdout)
      assert.deepStrictEqual(jobs.map(({ id, state }) => [id, state]), [["second", "waiting"], ["first", "completed"]])
      assert.deepStrictEqual(lines(), ["first"])
    }).pipe(Effect.scoped), 60_000)
})
