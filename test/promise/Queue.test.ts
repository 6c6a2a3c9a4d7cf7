/**
 * Job queues of programs without Effect.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { type JobFailed, JobLost, RetryLater } from "../../src/features/queue/client/JobErrors.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as JobPromises from "../../src/promise/Queue.ts"
import { start } from "../features/expiring-state/storeCluster.ts"
import { program, settled } from "./promisePrograms.ts"

const startProgram = Effect.gen(function*() {
  const { cluster } = yield* start(1)
  const promises = yield* program(KeyValueClient.make(cluster.client))
  return { promises, queue: JobPromises.make(promises) }
})

const makeController = () => new AbortController()

describe("a job queue with promises", () => {
  it.effect("runs jobs, and returns their results", () =>
    Effect.gen(function*() {
      const { queue } = yield* startProgram
      const emails = queue<{ to: string }, string>("emails", { attempts: 2, backoff: "1 second" })
      const attempts: Array<number> = []
      void emails.work(async ({ to }, { attempt, attempts: most }) => {
        attempts.push(attempt)
        if (attempt < most) throw new Error("busy")
        return `sent to ${to}`
      }, { concurrency: 3 })
      assert.strictEqual(yield* settled(() => emails.run({ to: "ada" })), "sent to ada")
      assert.deepStrictEqual(attempts, [1, 2])
      const { id } = yield* settled(() => emails.add({ to: "bob" }, { delay: "1 hour" }))
      assert.deepInclude(yield* settled(() => emails.get(id)), { state: "delayed", payload: { to: "bob" } })
    }))

  it.effect("keeps the fields and the cause of what the work throws", () =>
    Effect.gen(function*() {
      const emails = (yield* startProgram).queue("emails", { attempts: 1 })
      void emails.work(() => Promise.reject(Object.assign(new Error("no", { cause: 7 }), { code: 552 })))
      const failure = yield* settled(() => emails.run("ada", { id: "a" }).catch((error: JobFailed) => error))
      const cause = { tag: "number", message: "7", fields: {} }
      assert.deepInclude(failure.errors[0], { attempt: 1, tag: "Error", message: "no", fields: { code: 552 }, cause })
      assert.deepStrictEqual((yield* settled(() => emails.get("a")))?.errors, failure.errors)
    }))

  it.effect("adds and removes many jobs, and keeps lines that the work does not await", () =>
    Effect.gen(function*() {
      const jobs = (yield* startProgram).queue("jobs")
      void jobs.work((text, { log }) => {
        for (const line of [text, "later"]) void log(line)
        throw new RetryLater({ delay: "1 hour" })
      }, { limit: { jobs: 1, per: "1 hour" } })
      const { signal } = makeController()
      yield* settled(() => jobs.addMany([{ payload: "first", id: "a" }, { payload: "second" }], { signal }))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(yield* settled(() => jobs.logs("a")), ["first", "later"])
      assert.deepInclude(yield* settled(() => jobs.counts()), { waiting: 1, delayed: 1 })
      assert.strictEqual(yield* settled(() => jobs.drain()), 2)
      assert.strictEqual(yield* settled(() => jobs.delete({ force: true, signal })), 0)
    }))

  it.effect("aborts the signal of a job that takes too long", () =>
    Effect.gen(function*() {
      const { queue } = yield* startProgram
      const jobs = queue("jobs", { attempts: 1 })
      let isAborted = false
      void jobs.work((_, { signal }) =>
        new Promise((_, reject) => {
          signal.addEventListener("abort", () => {
            isAborted = true
            reject(new Error("stopped"))
          })
        }), { timeLimit: "5 seconds" })
      yield* settled(() => jobs.add("a"))
      yield* TestClock.adjust("6 seconds")
      assert.isTrue(isAborted)
      assert.deepInclude(yield* settled(() => jobs.counts()), { failed: 1 })
    }))

  it.effect("aborts the signal of a lost job with JobLost", () =>
    Effect.gen(function*() {
      const jobs = (yield* startProgram).queue("jobs")
      const signals: Array<AbortSignal> = []
      void jobs.work((_, { signal }) => new Promise(() => signals.push(signal)))
      yield* settled(() => jobs.add("a", { id: "a" }))
      yield* TestClock.adjust("1 second")
      yield* settled(() => jobs.delete({ force: true }))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(signals.map(({ reason }) => reason), [new JobLost({ queue: "jobs", id: "a" })])
    }))

  it.effect("goes on after a time limit, or without its worker, although the work ignores its signal", () =>
    Effect.gen(function*() {
      const { queue } = yield* startProgram
      const jobs = queue("jobs", { attempts: 2, timeLimit: "5 seconds", backoff: "1 second" })
      const started: Array<string> = []
      const controller = makeController()
      const reasons: Array<unknown> = []
      // The tests fail at any unhandled rejection.
      void jobs.work((payload, { attempt, signal }) => {
        started.push(`${payload} ${attempt}`)
        signal.addEventListener("abort", () => reasons.push(signal.reason.name))
        return payload === "next" ? undefined : new Promise(() => {})
      }, { signal: controller.signal })
      for (const name of ["hangs", "next"]) yield* settled(() => jobs.add(name))
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(started, ["hangs 1", "next 1", "hangs 2"])
      assert.deepStrictEqual(reasons, ["TimeoutError", "TimeoutError"])
      assert.deepInclude(yield* settled(() => jobs.counts()), { waiting: 0, running: 0, failed: 1 })

      yield* settled(() => jobs.add("last"))
      yield* TestClock.adjust("1 second")
      controller.abort()
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(reasons[2], "AbortError")
      assert.deepInclude(yield* settled(() => jobs.counts()), { waiting: 1, running: 0, workers: 0 })
    }))

  it.effect("lets running jobs finish when the client closes, and begins no more", () =>
    Effect.gen(function*() {
      const { promises, queue } = yield* startProgram
      const jobs = queue("jobs")
      const started: Array<string> = []
      const ends: Array<() => void> = []
      const working = jobs.work((payload) => {
        started.push(payload)
        return new Promise<void>((resolve) => ends.push(resolve))
      })
      for (const name of ["a", "b"]) yield* settled(() => jobs.add(name))
      yield* TestClock.adjust("1 second")
      const closed = promises.close({ finishWithin: "30 seconds" })
      yield* TestClock.adjust("10 seconds")
      ends[0]?.()
      yield* settled(() => closed)
      yield* settled(() => working)
      assert.deepStrictEqual(started, ["a"])
    }))

  it.effect("completes work that ends while the client closes, unless it may have given up", () =>
    Effect.gen(function*() {
      const { cluster } = yield* start(1)
      const open = Effect.suspend(() => program(KeyValueClient.make(cluster.client)))
      const promises = yield* open
      const other = yield* open
      const jobs = JobPromises.make(promises)("jobs", { attempts: 1 })
      const ends: Array<() => void> = []
      void jobs.work(async (payload, job) => {
        await new Promise<void>((resolve) => ends.push(resolve))
        if (payload === "throws") throw new Error("closed")
        return payload === "gives up" && job.signal.aborted ? "half" : "whole"
      }, { concurrency: 4 })
      const ids = ["ends", "limited", "gives up", "throws"]
      for (const id of ids) yield* settled(() => jobs.add(id, { id, timeLimit: id === "limited" ? "1h" : undefined }))
      yield* TestClock.adjust("1 second")
      const closed = promises.close()
      yield* TestClock.adjust(500)
      for (const end of ends) end()
      yield* settled(() => closed)
      const found = yield* settled(() => Promise.all(ids.map((id) => JobPromises.make(other)("jobs").get(id))))
      assert.deepStrictEqual(found.map((job) => [job?.state, job?.attempts, job?.result]), [
        ["completed", 1, "whole"],
        ["completed", 1, "whole"],
        ["waiting", 0, undefined],
        ["waiting", 0, undefined]
      ])
    }))

  it.effect("refuses payloads that its schema refuses, and options that make no sense", () =>
    Effect.gen(function*() {
      const { queue } = yield* startProgram
      const numbers = queue("numbers", {
        schema: (value) => {
          if (typeof value !== "number") throw new TypeError("it is no number")
          return value
        }
      })
      assert.match(
        String(yield* settled(() => numbers.add("text" as never))),
        /the payload is not valid: it is no number/
      )
      for (const delay of [Number.NaN, { seconds: Number.NaN }]) {
        assert.match(String(yield* settled(() => numbers.add(1, { delay }))), /delay must be a duration/)
      }
      assert.throws(() => queue("a", { attempts: 0 }), /attempts must be a whole number from 1/)
      assert.match(String(yield* settled(() => queue("a").add(() => 1))), /the value is a function/)
      for (const called of ["add", "adding", "run"] as const) {
        const call: (...given: ReadonlyArray<unknown>) => Promise<unknown> = queue("a")[called] as never
        assert.include(
          String(yield* settled(() => call("welcome", { id: "u1" }, { delay: 5000 }))),
          `jobs have no name: ${called}({ to: "ada@example.org" }, { delay: 5000 })`
        )
      }
    }))

  it.effect("refuses null as options", () =>
    Effect.gen(function*() {
      const { queue } = yield* startProgram
      const none = null as never
      const problem = "the options must be an object, but are null"
      assert.throws(() => queue("a", none), problem)
      assert.include(String(yield* settled(() => queue("a").run(1, none))), `not applied: ${problem}`)
      assert.include(String(yield* settled(() => queue("a").work(() => 1, none))), `not applied: ${problem}`)
    }))

  it.effect("says what to write in place of the arguments of other queues", () =>
    Effect.gen(function*() {
      const jobs = (yield* startProgram).queue("jobs")
      const refusal = (call: () => Promise<unknown>) => Effect.map(settled(call), String)
      const backoff = { type: "exponential", delay: 1000 } as never
      assert.include(yield* refusal(() => jobs.add(1, { backoff })), "{ first: \"1 second\", factor: 2 }")
      assert.include(yield* refusal(() => jobs.add(1, { children: [{ data: 1 } as never] })), "has no field payload")
      const added = yield* settled(() => jobs.add(1, { id: "7" }))
      for (const call of [jobs.get, jobs.result, jobs.logs, jobs.retry, jobs.remove]) {
        for (const id of [added, undefined]) assert.include(yield* refusal(() => call(id as never)), "must be a string")
      }
      void jobs.work(() => "done")
      assert.strictEqual(yield* settled(() => jobs.result(7 as never)), "done")
    }))

  it.effect("logs any values, and survives a progress that fails without being awaited", () =>
    Effect.gen(function*() {
      const jobs = (yield* startProgram).queue("jobs")
      void jobs.work(async (_, { log, progress }) => {
        // Vitest fails the run after an unhandled rejection.
        void progress(() => 1)
        await log("got", { rows: 1 }, 2)
        await log("100%% %s")
        return progress(() => 1).catch(({ _tag }) => _tag)
      }, { attempts: 1 })
      assert.strictEqual(yield* settled(() => jobs.run(1, { id: "a" })), "Malformed")
      assert.deepStrictEqual(yield* settled(() => jobs.logs("a")), ["got { rows: 1 } 2", "100%% %s"])
    }))

  it.effect("completes a job although JSON does not have all of its result", () =>
    Effect.gen(function*() {
      const { queue } = yield* startProgram
      const jobs = queue("jobs")
      void jobs.work(() => ({ rows: 1, parse: () => 1, socket: new Map() }))
      assert.deepStrictEqual(yield* settled(() => jobs.run("a")), { rows: 1, socket: {} })
    }))
})
