/**
 * Adds jobs to a queue, and looks after them.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { connect } from "../../../src/promise.ts"
import { serve, shareServer } from "../singleServer.ts"
import * as Titan from "../titan.ts"

const sharedServer = shareServer()

describe("titan queue", () => {
  it.live("adds jobs, and lists, pauses and removes them", () =>
    Effect.gen(function*() {
      const { directory, titan } = yield* serve([])
      const run = (line: string, ...more: ReadonlyArray<string>) => titan("queue", ...line.split(" "), ...more)
      const shown = Effect.fnUntraced(function*(line: string, ...more: ReadonlyArray<string>) {
        const { code, stderr, stdout } = yield* run(line, ...more)
        assert.strictEqual(code, 0, stderr)
        return stdout
      })
      assert.strictEqual(yield* shown("add emails --id ada --priority=-5", "{\"to\":\"ada\"}"), "ada")
      assert.strictEqual(yield* shown("add emails hello --id ada --json"), "{\"id\":\"ada\",\"isNew\":false}")
      const file = join(directory, "jobs.txt")
      // As Windows saves text.
      writeFileSync(file, "\ufeff{\"to\":\"ben\"}\r\n\r\nhello\r\n")
      for (let i = 0; i < 2; i++) {
        assert.strictEqual(yield* shown("add emails --lines --id import --delay 1h --file", file), "import-1\nimport-3")
      }

      const jobs: ReadonlyArray<{ readonly id: string; readonly state: string; readonly payload: unknown }> = JSON
        .parse(
          yield* shown("list emails --json")
        )
      assert.deepStrictEqual(jobs.map(({ id, payload, state }) => [id, state, payload]), [
        ["ada", "waiting", { to: "ada" }],
        ["import-1", "delayed", { to: "ben" }],
        ["import-3", "delayed", "hello"]
      ])
      assert.match(
        yield* shown("get emails ada"),
        /^state {5}waiting\n[^]*^priority {2}-5\npayload {3}\{"to":"ada"\}$/m
      )
      assert.strictEqual(yield* shown("retry emails import-1 import-3"), "2 jobs retried")
      assert.strictEqual((yield* run("pause emails")).stderr, "")
      assert.match(yield* shown("list"), /^emails +3 +0 +0 +0 +0 +paused$/m)
      assert.strictEqual((yield* run("list emails")).stderr, "the queue is paused: titan queue resume emails")
      yield* shown("resume emails")
      assert.match((yield* run("list emails --state completed")).stderr, /only if they were added with --keep or --id/)
      assert.strictEqual((yield* run("list emails --state completed --json")).stderr, "")
      assert.match((yield* run("pause emial")).stderr, /^the queue "emial" has no jobs, and no program works on it/)
      assert.strictEqual(yield* shown("remove emails ada"), "1 job removed")
      assert.match(yield* shown("list"), /^emails +2 +0 +0 +0 +0$/m)
    }).pipe(Effect.scoped), 30_000)

  it.live("shows the error of each attempt", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* sharedServer
      const script = "printf 'no\\npaper %s' $TITAN_JOB_ATTEMPT >&2; exit 1"
      yield* Titan.start(["queue", "work", "a", "--endpoint", url, "--", "sh", "-c", script])
      yield* titan("queue", "add", "a", "x", "--id", "job", "--attempts", "2", "--backoff", "1ms", "--wait")
      const { errors } = JSON.parse((yield* titan("queue", "get", "a", "job", "--json")).stdout)
      assert.deepInclude(errors[1], { attempt: 2, message: "exit code 1: no\npaper 2" })
      const lines = (yield* titan("queue", "get", "a", "job")).stdout.split("\n")
      assert.deepStrictEqual(
        lines.filter((line) => line.startsWith("attempt ")).map((line) =>
          line.replace(/: ".*no\\npaper (\d).*/, " $1")
        ),
        [`attempt   1 at ${errors[0].at} 1`, `attempt   2 at ${errors[1].at} 2`]
      )
    }).pipe(Effect.scoped), 30_000)

  it.live("prints what happens to jobs until a signal", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* sharedServer
      const watch = yield* Titan.start(["queue", "watch", "emails", "--endpoint", url])
      yield* watch.printed(/watching the jobs of emails/)
      yield* titan("queue", "add", "emails", "x", "--id", "job")
      yield* titan("queue", "remove", "emails", "job")
      yield* watch.printed(/^added {6}job\nremoved {4}job$/m)
      watch.process.kill("SIGTERM")
      assert.strictEqual((yield* watch.ended).code, 0)
    }).pipe(Effect.scoped), 30_000)

  it.live("refuses --group-limit without --group, because it would limit nothing", () =>
    Effect.gen(function*() {
      const { titan } = yield* sharedServer
      const add = (...flags: ReadonlyArray<string>) => titan("queue", "add", "b", "x", "--group-limit", "2", ...flags)
      assert.deepInclude(yield* add("--id", "one"), {
        code: 2,
        stdout: "",
        stderr: "titan: --group-limit needs --group; to limit a worker, use --concurrency"
      })
      assert.deepInclude(yield* add("--id", "two", "--group", "ada"), { code: 0, stdout: "two", stderr: "" })
    }).pipe(Effect.scoped), 30_000)

  it.live("says what is wrong, before anything is added", () =>
    Effect.gen(function*() {
      const { directory, titan } = yield* serve([])
      const file = join(directory, "jobs.txt")
      writeFileSync(file, "{\"n\":1}\n{\"n\":2\n")
      const wrong: ReadonlyArray<readonly [args: ReadonlyArray<string>, code: number, message: RegExp]> = [
        [["add", "emails"], 2, /^titan: PAYLOAD is missing; /],
        [["add", "emails", "{to:ada}"], 2, /^titan: the payload is not valid JSON: .* Put single quotes around JSON/],
        [
          ["add", "emails", "--lines", "--file", file],
          2,
          /^titan: nothing was added: .*jobs.txt, line 2: not valid JSON/
        ],
        [["add", "emails", "--file", "missing"], 2, /^titan: cannot read missing: /],
        [
          ["add", "emails", "x", "--priority", "1001"],
          2,
          /^titan: --priority must be a whole number from -1000 to 1000$/
        ],
        [["add", "emails", "x", "--group-limit", "0"], 2, /^titan: --group-limit must be a whole number from 1$/],
        [["add", "emails", "x", "--delay", "10"], 2, /^titan: --delay 10: the unit is missing; did you mean 10s\?$/],
        [["add", "emails", "x".repeat(100), "--backoff", "1s..2"], 2, /^titan: --backoff 2: the unit is missing/],
        [["add", "emails", "--lines", "--text", "--file", file, "--debounce", "a"], 2, /^titan: .*line 1.*debounce/],
        [["add", "emails", "x", "--lines", "--file", file], 2, /^titan: --lines: give the payloads on standard input/],
        [["add", "emails", "x", "--on-child-failure", "go"], 2, /^titan: --on-child-failure must be one of wait, /],
        [["send", "emails", "ada", "go", "{to:ada}"], 2, /^titan: the payload is not valid JSON/],
        [["send", "emails", "ada", "go"], 3, /^titan: not applied: there is no job "ada" of queue "emails"/],
        [["cancel", "emails", "ada"], 3, /^titan: not applied: there is no job "ada" of queue "emails"/],
        [["list", "emails"], 3, /^titan: the queue "emails" has no jobs, and no program works on it/],
        [["get", "emails", "ada"], 3, /^titan: there is no job "ada" of queue "emails"/],
        [["retry", "emails", "ada"], 3, /^titan: not applied: there is no job "ada" of queue "emails"/],
        [["remove", "emails"], 2, /^titan: give the ids of jobs, or --failed for all failed ones/]
      ]
      for (const [args, code, message] of wrong) {
        const ended = yield* titan("queue", ...args)
        assert.strictEqual(ended.code, code, args.join(" "))
        assert.match(ended.stderr, message)
      }
      assert.strictEqual((yield* titan("queue", "list", "--json")).stdout, "[]")
    }).pipe(Effect.scoped), 30_000)
})

describe("titan queue send", () => {
  it.live("ends a wait that get and watch show, and refuses a second message", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* sharedServer
      const client = connect({ endpoints: [url] })
      yield* Effect.addFinalizer(() => Effect.promise(() => client.close()))
      const watch = yield* Titan.start(["queue", "watch", "orders", "--endpoint", url])
      yield* watch.printed(/watching the jobs/)
      const orders = client.queue("orders")
      void orders.workflow(async (_, job) => {
        await job.step("a\u001b[2J", () => "x".repeat(5000))
        return [await job.waitFor("shipped"), await job.waitFor("paid", { timeout: "1h" })]
      })
      yield* titan("queue", "add", "orders", "1", "--id", "a")
      yield* watch.printed(/^suspended {2}a$/m)
      const { stdout } = yield* titan("queue", "get", "orders", "a")
      assert.match(stdout, /^steps +"a\\u001b\[2J" +step +finished at \S+Z +"x{59}…\n +shipped +message +waiting$/m)

      const send = (...args: ReadonlyArray<string>) => titan("queue", "send", "orders", "a", ...args)
      assert.deepInclude(yield* send("shipped", "{\"parcel\":42}"), { code: 0, stdout: "shipped sent to a" })
      assert.deepInclude(yield* send("shipped", "other"), {
        code: 3,
        stderr:
          "titan: not applied: the job has a message \"shipped\" already, waits for it no more, or has completed; --key queues up another one for a job that goes on"
      })
      yield* watch.printed(/^suspended {2}a {2}until 2/m)
      assert.match((yield* titan("queue", "get", "orders", "a")).stdout, /^ +paid +message +waiting until \S+Z$/m)
      yield* send("paid")
      assert.deepStrictEqual(yield* Effect.promise(() => orders.result("a")), [{ parcel: 42 }, null])
      assert.deepInclude(yield* titan("queue", "cancel", "orders", "a"), {
        code: 3,
        stderr: "titan: not applied: the job \"a\" has ended already"
      })
    }).pipe(Effect.scoped), 60_000)
})

describe("titan queue retry-step", () => {
  it.live("runs a failed step again, whose job then gets the messages of send --key", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* sharedServer
      const client = connect({ endpoints: [url] })
      yield* Effect.addFinalizer(() => Effect.promise(() => client.close()))
      const carts = client.queue("carts")
      let charges = 0
      void carts.workflow(async (_, job) => {
        await job.step("card", () => assert.isAbove(++charges, 1), { attempts: 1 })
        return [await job.waitFor("item"), await job.waitFor("item")]
      })
      yield* Effect.flip(Effect.tryPromise(() => carts.run(1, { id: "a" })))

      const send = (item: string, key: string) => titan("queue", "send", "carts", "a", "item", item, "--key", key)
      assert.deepInclude(yield* send("1", "tea"), { code: 0, stdout: "item sent to a" })
      assert.deepInclude(yield* send("2", "tea"), {
        code: 3,
        stderr: "titan: not applied: the job has had a message with the key \"tea\", or has completed"
      })
      yield* send("3", "jam")

      const retry = (id: string, step: string) => titan("queue", "retry-step", "carts", id, step)
      assert.strictEqual((yield* retry("b", "card")).code, 3)
      const wrong = yield* retry("a", "alert")
      assert.strictEqual(wrong.code, 2)
      assert.include(wrong.stderr, "has no failed step \"alert\"")
      assert.deepInclude(yield* retry("a", "card"), { code: 0, stdout: "card of a runs again" })
      assert.deepStrictEqual(yield* Effect.promise(() => carts.result("a")), [1, 3])
    }).pipe(Effect.scoped), 60_000)
})

describe("titan queue restart", () => {
  it.live("starts a job anew that list and get show as stuck", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      const client = connect({ endpoints: [url] })
      yield* Effect.addFinalizer(() => Effect.promise(() => client.close()))
      const orders = client.queue("orders")
      let runs = 0
      void orders.workflow(async (_, job) => {
        if (++runs === 2) await orders.pause()
        await job.step(runs === 1 ? "ship" : "pack", () => {})
        assert.isAbove(runs, 1)
      })
      yield* Effect.promise(() => orders.add(1, { id: "a", backoff: 0 }))
      yield* Effect.promise(() => orders.add(1, { id: "later", delay: "1 hour" }))
      const counts = Effect.delay(Effect.promise(() => orders.counts()), 100)
      yield* Effect.repeat(counts, { until: ({ stuck }) => stuck === 1, times: 300 })

      assert.include((yield* titan("queue", "list")).stdout, "paused, 1 stuck")
      assert.match((yield* titan("queue", "list", "orders", "--stuck")).stdout, /^ID.*\na .*stuck: expected.*$/)
      const { stdout } = yield* titan("queue", "get", "orders", "a")
      assert.include(stdout, "expected  step \"ship\"\nactual    step \"pack\"")
      assert.deepInclude(yield* titan("queue", "restart", "orders", "a"), { code: 0, stdout: "a starts anew" })
      yield* Effect.promise(() => orders.resume().then(() => orders.result("a")))
    }).pipe(Effect.scoped), { timeout: 60_000 })
})

describe("titan queue cancel", () => {
  it.live("stops the command of a running job, and its worker goes on", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* sharedServer
      const script = "echo \"began $TITAN_JOB_ID\" >&2; exec sleep $(cat)"
      const worker = yield* Titan.start(["queue", "work", "c", "--endpoint", url, "--", "sh", "-c", script])
      yield* titan("queue", "add", "c", "600", "--id", "long")
      yield* worker.printed(/^began long/m)
      assert.deepInclude(yield* titan("queue", "cancel", "c", "long"), { code: 0, stdout: "long cancelled" })
      assert.strictEqual((yield* titan("queue", "add", "c", "0", "--wait")).code, 0)
      assert.strictEqual((yield* titan("queue", "get", "c", "long")).code, 3)
    }).pipe(Effect.scoped), 60_000)
})

describe("titan queue schedules", () => {
  it.live(
    "lists the schedules of a queue with their next time, and unschedule removes one",
    () =>
      Effect.gen(function*() {
        const { titan, url } = yield* sharedServer
        const client = connect({ endpoints: [url] })
        yield* Effect.addFinalizer(() => Effect.promise(() => client.close()))
        yield* Effect.promise(() =>
          client.queue("bills").schedule("ada", "0 9 1 * *", { n: 1 }, { timeZone: "Asia/Tokyo" })
        )
        const { stdout } = yield* titan("queue", "schedules", "bills")
        assert.match(stdout, /^NAME .*\nada +"?0 9 1 \* \*"? +Asia\/Tokyo +\S+-01T00:00:00.000Z +\{"n":1\}$/)
        const [first] = JSON.parse((yield* titan("queue", "schedules", "bills", "--json")).stdout)
        assert.deepInclude(first, { name: "ada", schedule: "0 9 1 * *", payload: { n: 1 } })
        assert.deepInclude(yield* titan("queue", "list", "bills", "--json"), { code: 0, stdout: "[]" })
        assert.deepInclude(yield* titan("queue", "unschedule", "bills", "ada"), { code: 0, stdout: "ada unscheduled" })
        const again = yield* titan("queue", "unschedule", "bills", "ada")
        assert.strictEqual(again.code, 3)
        assert.include(again.stderr, `not applied: the queue "bills" has no schedule "ada"`)
        assert.strictEqual((yield* titan("queue", "list", "bills")).code, 3)
      }).pipe(Effect.scoped),
    30_000
  )
})
