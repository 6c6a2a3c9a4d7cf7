/**
 * The routes of queues.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import { chunksOf } from "effect/Array"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import type {
  JobActivity,
  JobsChanged,
  QueuedJobs,
  QueuedJobView,
  Queues,
  QueueSchedules,
  Unchanged
} from "../../../../src/server/ui/jobs/Messages.ts"
import { inBackground } from "../../../features/queue/QueueProcesses.ts"
import { mismatch, renamedStep } from "../../../features/queue/stuckJobs.ts"
import { start } from "./routes.ts"

/** Any text can be the name of a queue. */
const name = "../a/b?<b>&%2F ü"

const keys = keysOf(name)

const startQueue = Effect.gen(function*() {
  const started = yield* start
  const { run } = started
  const queue = yield* run(JobQueue.make<string, string>({ name }))
  const jobs = (state: string, query: Readonly<Record<string, string>> = {}) =>
    started.get<QueuedJobs>("/ui/queues/jobs", { queue: name, state, ...query })
  /** Returns the ids on all pages. */
  const idsIn = (state: string, after?: string): Effect.Effect<ReadonlyArray<string>> =>
    Effect.flatMap(jobs(state, after === undefined ? {} : { after }), ({ json: { jobs, next } }) => {
      const ids = jobs.map(({ id }) => id)
      return next === null ? Effect.succeed(ids) : Effect.map(idsIn(state, next), (more) => [...ids, ...more])
    })
  /** Stores the records of jobs that have ended, and returns their ids. */
  const putEnds = Effect.fnUntraced(function*(type: "completed" | "failed", count: number) {
    const ids = Array.from({ length: count }, (_, i) => `${type} ${i}`)
    const ticket = { attempts: 1, elementBytes: 2, isCustomId: true, maxAttempts: 1 }
    const puts = ids.map((id) => [
      Txn.put(keys.endOf(id), `${type} 1000`),
      ...(type === "failed" ? [Txn.put(keys.failedAt(1000, id), JSON.stringify({ ...ticket, error: "no" }))] : [])
    ])
    for (const some of chunksOf(puts, 50)) yield* run(started.store.txn(Txn.all(...some.flat())))
    return ids
  })
  return { ...started, queue, jobs, idsIn, putEnds }
})

describe("GET /ui/queues", () => {
  it.effect("counts the jobs of each queue, and says when nothing has changed", () =>
    Effect.gen(function*() {
      const { get, queue, run } = yield* startQueue
      yield* run(queue.add("a"))
      yield* run(queue.add("b", { delay: "1 hour" }))
      const { json: { next, queues, tag } } = yield* get<Queues>("/ui/queues")
      assert.deepStrictEqual(queues, [{
        name,
        waiting: 1,
        running: 0,
        delayed: 1,
        failed: 0,
        completed: 0,
        workers: 0,
        isPaused: false
      }])
      assert.strictEqual(next, null)
      assert.deepStrictEqual((yield* get<Unchanged>("/ui/queues", { since: tag })).json, { isUnchanged: true })
      yield* run(queue.add("c"))
      assert.strictEqual((yield* get<Queues>("/ui/queues", { since: tag })).json.queues[0]?.waiting, 2)
    }))

  it.effect("returns many queues in several pages", () =>
    Effect.gen(function*() {
      const { get, run, store } = yield* startQueue
      const names = Array.from({ length: 101 }, (_, i) => `q/${String(i).padStart(3, "0")}`)
      for (const one of names) yield* run(store.put(`_titan/queues/${one.replace("/", "%2F")}/paused`, ""))
      const { json: first } = yield* get<Queues>("/ui/queues")
      assert.deepStrictEqual(first.queues.map((queue) => queue.name), names.slice(0, 100))
      const { json: second } = yield* get<Queues>("/ui/queues", { after: first.next ?? "" })
      assert.deepStrictEqual([second.queues.map((queue) => queue.name), second.next], [names.slice(100), null])
    }))
})

describe("GET /ui/queues/jobs", () => {
  it.effect("returns waiting jobs in several pages, also those that wait in groups", () =>
    Effect.gen(function*() {
      const { idsIn, queue, run } = yield* startQueue
      const ids = Array.from({ length: 101 }, (_, i) => `job ${i}`)
      for (const [i, id] of ids.entries()) {
        yield* run(queue.add(id, { id, ...(i < 100 ? {} : { group: "customer" }) }))
      }
      assert.deepStrictEqual(yield* idsIn("waiting"), ids)
    }))

  it.effect("shows the latest ends first, with results and errors", () =>
    Effect.gen(function*() {
      const { jobs, queue, run } = yield* startQueue
      yield* inBackground(
        queue.work((payload) => payload === "bad" ? Effect.fail("<b>no</b>") : Effect.succeed(payload))
      )
      for (const id of ["c", "a", "b"]) {
        yield* run(queue.add(id, { id }))
        yield* run(queue.add("bad", { id: `bad ${id}`, attempts: 1 }))
        yield* TestClock.adjust("1 second")
      }
      const { json: { jobs: completed, next, queue: counts } } = yield* jobs("completed")
      assert.deepStrictEqual(completed.map(({ id, result }) => [id, result]), [
        ["b", "\"b\""],
        ["a", "\"a\""],
        ["c", "\"c\""]
      ])
      assert.strictEqual(next, null)
      assert.deepInclude(counts, { completed: 3, failed: 3 })
      const { json: { jobs: failed } } = yield* jobs("failed")
      assert.deepStrictEqual(failed.map(({ id }) => id), ["bad b", "bad a", "bad c"])
      assert.deepInclude(failed[0], { attempts: 1, attemptsMax: 1, payload: "\"bad\"", state: "failed" })
      assert.include(failed[0]?.error, "<b>no</b>")
    }))

  it.effect("finds completed jobs before many failed ones", () =>
    Effect.gen(function*() {
      const { idsIn, jobs, putEnds } = yield* startQueue
      yield* putEnds("completed", 60)
      yield* putEnds("failed", 600)
      assert.strictEqual((yield* jobs("completed")).json.jobs.length, 50)
      assert.strictEqual((yield* idsIn("completed")).length, 60)
    }))

  it.effect("returns thousands of completed jobs, each once", () =>
    Effect.gen(function*() {
      const { idsIn, putEnds } = yield* startQueue
      const ids = yield* putEnds("completed", 1100)
      assert.deepStrictEqual((yield* idsIn("completed")).toSorted(), ids.toSorted())
    }))

  it.effect("skips no completed job if others of the same command are removed between two pages", () =>
    Effect.gen(function*() {
      const { idsIn, jobs, putEnds, queue, run, store } = yield* startQueue
      const ids = yield* putEnds("completed", 80)
      const { json: first } = yield* jobs("completed")
      yield* run(queue.remove(first.jobs[40]?.id ?? ""))
      yield* run(store.put(keys.endOf("new"), "completed 2000"))
      const shown = [...first.jobs.map(({ id }) => id), ...yield* idsIn("completed", first.next ?? "")]
      assert.deepStrictEqual(shown.toSorted(), ids.toSorted())
    }))

  it.effect("returns completed jobs in several pages", () =>
    Effect.gen(function*() {
      const { idsIn, queue, run } = yield* startQueue
      const ids = Array.from({ length: 120 }, (_, i) => `job ${i}`)
      for (const id of ids) yield* run(queue.add(id, { id }))
      yield* inBackground(queue.work((payload) => Effect.succeed(payload), { concurrency: 50 }))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual((yield* idsIn("completed")).toSorted(), ids.toSorted())
    }))

  it.effect("names the worker of a running job, and the error before a further attempt", () =>
    Effect.gen(function*() {
      const { jobs, queue, run } = yield* startQueue
      const work = (payload: string) => payload === "bad" ? Effect.fail("no address") : Effect.never
      yield* inBackground(queue.work(work, { concurrency: 2, label: "web1" }))
      yield* run(queue.add("slow", { id: "slow" }))
      yield* run(queue.add("bad", { id: "bad", backoff: "1 minute" }))
      yield* TestClock.adjust("1 second")
      const { json: { jobs: [running] } } = yield* jobs("running")
      assert.deepInclude(running, {
        id: "slow",
        worker: { label: "web1", host: "test", pid: 1 },
        attempts: 1,
        attemptsMax: 10
      })
      assert.isAtLeast(running?.atMs ?? 0, 2000)
      const { json: { jobs: [delayed] } } = yield* jobs("delayed")
      assert.deepInclude(delayed, { id: "bad", worker: null, attempts: 1 })
      assert.include(delayed?.error, "no address")
    }))

  it.effect("leaves out long payloads, which the request for one job returns", () =>
    Effect.gen(function*() {
      const { get, jobs, queue, run } = yield* startQueue
      yield* run(queue.add("x".repeat(5000), { id: "long" }))
      const { json: { jobs: [listed] } } = yield* jobs("waiting")
      assert.deepInclude(listed, { id: "long", payload: null, isCut: true })
      const { json } = yield* get<QueuedJobView>("/ui/queues/job", { queue: name, id: "long" })
      assert.strictEqual(json.payload?.length, 5002)
      assert.strictEqual((yield* get("/ui/queues/job", { queue: name, id: "none" })).status, 404)
    }))

  it.effect("refuses invalid parameters", () =>
    Effect.gen(function*() {
      const { get, jobs } = yield* startQueue
      assert.deepInclude(yield* jobs("done"), { status: 400 })
      for (const state of ["waiting", "completed"]) {
        assert.deepInclude(yield* jobs(state, { after: "_titan/cron/" }), { status: 400 })
      }
      assert.deepInclude(yield* get("/ui/queues/jobs", { queue: "", state: "failed" }), { status: 400 })
    }))
})

describe("GET /ui/queues/activity", () => {
  it.effect("has the log and errors of a child, and the first children of a parent with the failed one first", () =>
    Effect.gen(function*() {
      const { get, queue, run } = yield* startQueue
      const activity = (id: string) =>
        Effect.map(get<JobActivity>("/ui/queues/activity", { queue: name, id }), ({ json }) => json)
      const others = Array.from({ length: 100 }, () => ({ payload: "", queue: "other" }))
      const children = [{ payload: "good" }, ...others, { payload: "bad", id: "bad", attempts: 1 }]
      yield* run(queue.add("parent", { id: "parent", children }))
      yield* inBackground(
        queue.work((payload, job) =>
          Effect.andThen(job.log(payload), payload === "bad" ? Effect.fail("no paper") : Effect.succeed(""))
        )
      )
      yield* TestClock.adjust("2 seconds")
      const parent = yield* activity("parent")
      assert.deepInclude(parent, { parent: null, childCount: 102, completed: 1, logs: [] })
      assert.deepStrictEqual(
        [parent.children.length, parent.children[0]],
        [100, {
          queue: name,
          id: "bad",
          state: "failed"
        }]
      )
      assert.include(parent.failure, "no paper")
      assert.deepInclude(yield* activity("bad"), { parent: { queue: name, id: "parent" }, logs: ["bad"] })
      assert.deepInclude((yield* activity("bad")).errors[0], { attempt: 1, tag: "string", message: "no paper" })
      assert.deepInclude(yield* activity("none"), { parent: null, children: [], errors: [], logs: [] })
    }))

  it.effect("has the steps of a job with the start of long results, and the children that it has added", () =>
    Effect.gen(function*() {
      const { get, queue, run } = yield* startQueue
      yield* run(queue.add("", { id: "a" }))
      yield* inBackground(queue.workflow(Effect.fnUntraced(function*(_, job) {
        yield* job.step("long", Effect.succeed("😀".repeat(5000)))
        yield* job.step("empty", Effect.void)
        const children = job.waitForChildren("parts", [{ payload: 1, queue: "other" }])
        yield* Effect.all([children, job.waitFor("go")], { concurrency: 2 })
        return ""
      })))
      yield* TestClock.adjust("5 seconds")
      const { json: { childCount, steps } } = yield* get<JobActivity>("/ui/queues/activity", { queue: name, id: "a" })
      assert.deepInclude(steps[0], { name: "long", state: "finished", result: `"${"😀".repeat(99)}…` })
      assert.deepInclude(steps[1], { name: "empty", kind: "step", result: null })
      assert.deepInclude(steps, { name: "go", kind: "message", state: "waiting", atMs: null, result: null })
      assert.deepInclude(steps, { name: "parts", kind: "children", state: "waiting", atMs: null, result: null })
      assert.strictEqual(childCount, 1)
    }))
})

describe("GET /ui/queues/schedules", () => {
  it.effect("lists the schedules of a queue in pages, with the start of long payloads", () =>
    Effect.gen(function*() {
      const { get, queue, run } = yield* startQueue
      const add = (i: number) => queue.schedule(`s${i}`, "0 12 * * *", "x".repeat(300), { timeZone: "Asia/Tokyo" })
      yield* run(Effect.all(Array.from({ length: 51 }, (_, i) => add(10 + i)), { concurrency: "unbounded" }))
      const { json: first } = yield* get<QueueSchedules>("/ui/queues/schedules", { queue: name })
      assert.deepStrictEqual([first.schedules.length, first.next], [50, "s59"])
      const { json: last } = yield* get<QueueSchedules>("/ui/queues/schedules", { queue: name, after: "s59" })
      const payload = `"${"x".repeat(199)}…`
      assert.deepInclude(last, {
        schedules: [{ name: "s60", schedule: "0 12 * * *", timeZone: "Asia/Tokyo", payload, nextMs: 3 * 3_600_000 }],
        next: null
      })
    }))
})

describe("POST /ui/queues", () => {
  it.effect("empties a queue, and deletes one with a running job only with force", () =>
    Effect.gen(function*() {
      const { post, queue, run } = yield* startQueue
      yield* inBackground(queue.work(() => Effect.never))
      for (const delay of [0, 0, 3_600_000]) yield* run(queue.add("a", { delay }))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual((yield* post("/ui/queues/drain", { queue: name })).json, { count: 2 })
      assert.strictEqual((yield* post("/ui/queues/delete", { queue: name })).status, 409)
      assert.deepStrictEqual((yield* post("/ui/queues/delete", { queue: name, force: true })).json, { count: 1 })
    }))

  it.effect("restarts a job that it shows as stuck", () =>
    Effect.gen(function*() {
      const { jobs, post, queue, run } = yield* startQueue
      yield* run(queue.add("a", { id: "a" }))
      yield* inBackground(queue.workflow(renamedStep().perform))
      yield* TestClock.adjust("3 seconds")
      yield* run(queue.pause)
      yield* TestClock.adjust("10 seconds")
      const { json } = yield* jobs("waiting")
      assert.deepStrictEqual([json.queue.stuck, json.jobs[0]?.stuck], [1, mismatch])
      assert.strictEqual((yield* post("/ui/queues/restart", { queue: name, id: "a" })).status, 200)
      assert.strictEqual(yield* run(Effect.andThen(queue.resume, queue.result("a"))), "pack")
    }))

  it.effect("retries, removes and pauses", () =>
    Effect.gen(function*() {
      const { jobs, post, queue, run } = yield* startQueue
      yield* run(queue.add("a", { id: "a", delay: "1 hour" }))
      assert.strictEqual((yield* post("/ui/queues/retry", { queue: name, id: "a" })).status, 200)
      assert.strictEqual((yield* jobs("waiting")).json.jobs[0]?.id, "a")
      assert.strictEqual((yield* post("/ui/queues/remove", { queue: name, id: "a" })).status, 200)
      const missing = yield* post("/ui/queues/remove", { queue: name, id: "a" })
      assert.deepInclude(missing.json, { _tag: "JobNotFound", outcome: "not-applied" })
      assert.strictEqual(missing.status, 404)
      yield* post("/ui/queues/pause", { queue: name })
      assert.isTrue((yield* run(queue.counts)).isPaused)
      yield* post("/ui/queues/resume", { queue: name })
      assert.isFalse((yield* run(queue.counts)).isPaused)
    }))

  it.effect("adds a job with its options, and keeps the digits of its payload", () =>
    Effect.gen(function*() {
      const { jobs, post } = yield* startQueue
      const long = "x".repeat(100_000)
      const options = { id: "a", delay: "10min", priority: 3, group: "ada", groupLimit: 2 }
      const job = { queue: name, payload: "[\n  12345678901234567890\n]\n", options }
      assert.deepStrictEqual((yield* post("/ui/queues/add", job)).json, { id: "a", isNew: true })
      assert.deepStrictEqual((yield* post("/ui/queues/add", job)).json, { id: "a", isNew: false })
      assert.deepInclude((yield* jobs("delayed")).json.jobs[0], {
        payload: "[12345678901234567890]",
        terms: { priority: 3, group: { name: "ada", limit: 2 }, keepMs: 86_400_000 }
      })
      assert.strictEqual((yield* post("/ui/queues/add", { queue: name, payload: `"${long}"` })).status, 200)
    }))

  it.effect("adds no job whose payload or options are not valid", () =>
    Effect.gen(function*() {
      const { post, run, store } = yield* startQueue
      const mistakes = [
        ["{a: 1}", {}, "the payload must be JSON"],
        ["1", { delay: "soon" }, "delay must be"],
        ["1", { priority: "high" }, "priority must be"],
        ["1", { groupLimit: 0 }, "groupLimit must be"],
        ["1", { children: [{ payload: "text" }] }, "adds no children"],
        ["1", { jobId: "a" }, "jobId"]
      ] as const
      for (const [payload, options, message] of mistakes) {
        const { json, status } = yield* post<{ message: string; outcome: string }>("/ui/queues/add", {
          queue: name,
          payload,
          options
        })
        assert.deepInclude({ status, ...json }, { status: 400, outcome: "not-applied" })
        assert.include(json.message, message)
      }
      assert.strictEqual((yield* run(store.range(keys.root))).count, 0)
    }))

  it.effect("refuses a body that names no job, or is no JSON", () =>
    Effect.gen(function*() {
      const { post, send } = yield* start
      assert.deepInclude(yield* post("/ui/queues/remove", { queue: "a" }), {
        status: 400,
        json: { _tag: "BadRequest", message: "id: is missing", outcome: "not-applied" }
      })
      assert.strictEqual((yield* send("POST", "/ui/queues/remove", "{")).status, 400)
    }))

  it.effect("runs all delayed jobs now, in the order of their times", () =>
    Effect.gen(function*() {
      const { idsIn, post, queue, run } = yield* startQueue
      for (const [id, delay] of [["later", "2h"], ["sooner", "1h"]] as const) yield* run(queue.add(id, { id, delay }))
      assert.deepStrictEqual((yield* post("/ui/queues/retry-delayed", { queue: name })).json, { count: 2, upTo: null })
      assert.deepStrictEqual([yield* idsIn("delayed"), yield* idsIn("waiting")], [[], ["sooner", "later"]])
    }))

  it.effect("retries or removes all failed jobs", () =>
    Effect.gen(function*() {
      const { post, queue, run } = yield* startQueue
      const all = { queue: name }
      yield* inBackground(queue.work(() => Effect.fail("no"), { attempts: 1 }))
      yield* run(queue.add("bad"))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual((yield* post<JobsChanged>("/ui/queues/retry-failed", all)).json, {
        count: 1,
        upTo: null
      })
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual((yield* post("/ui/queues/remove-failed", all)).json, { count: 1, upTo: null })
      assert.deepInclude(yield* run(queue.counts), { failed: 0, waiting: 0, completed: 0 })
      assert.strictEqual((yield* post("/ui/queues/remove-failed", { ...all, upTo: "a" })).status, 400)
    }))
})
