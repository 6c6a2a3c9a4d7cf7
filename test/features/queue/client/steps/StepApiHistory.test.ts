/** Dates, clean-ups, messages and errors of steps, with Effect. */
import { assert, beforeAll, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as TestCluster from "../../../../../src/testing/TestCluster.ts"
import { inBackground } from "../../QueueProcesses.ts"
import { allowStepsInWork } from "./olderWork.ts"
import { databases, start, startWith } from "./stepCluster.ts"

const run = TestCluster.whileTimePasses

beforeAll(allowStepsInWork)

describe("the history of a job", () => {
  it.effect("has the dates of its waits, and each run ends with its clean-ups", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      const nowMs = yield* Clock.currentTimeMillis
      const dates = [new Date(nowMs + 20_000), new Date(nowMs + 30_000)] as const
      yield* inBackground(jobs.work(Effect.fnUntraced(function*(_, job) {
        yield* job.defer(note("first"))
        yield* job.defer(note("last"))
        yield* job.sleep("past", new Date(nowMs - 1))
        yield* job.sleep("date", dates[0])
        yield* note(yield* job.waitFor("go", { timeout: dates[1] }))
      })))
      yield* run(jobs.add("", { id: "a" }))
      for (const at of dates) {
        yield* TestClock.adjust("12 seconds")
        assert.deepInclude(Option.getOrThrow(yield* run(jobs.get("a"))), { state: "delayed", at })
      }
      yield* run(jobs.result("a"))
      assert.deepStrictEqual(seen, ["last", "first", "last", "first", Option.none(), "last", "first"])
    }))

  it.effect("gets no step from the finalizer of a workflow that its time limit interrupts", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      yield* inBackground(jobs.workflow(Effect.fnUntraced(function*(_, job) {
        yield* note(yield* job.patched("release"))
        const use = job.step("use", job.attempt === 1 ? Effect.never : note("use"))
        yield* Effect.ensuring(use, Effect.ignore(job.step("release", note("release"))))
      })))
      yield* run(jobs.add("", { attempts: 2, backoff: 100, timeLimit: "2 seconds" }))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(seen, [true, true, "use", "release"])
    }))

  it.effect("leaves the message of an interrupted wait to the next one", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      yield* inBackground(jobs.work(Effect.fnUntraced(function*(_, job) {
        const go = Effect.map(job.waitFor("go", { timeout: "20 seconds" }), Option.getOrNull)
        const winner = yield* Effect.race(go, Effect.as(job.sleep("limit", 2000), "limit"))
        yield* job.step("send", jobs.send(job.id, "go", "message"))
        yield* note(`${winner} ${yield* go}`)
        yield* job.sleep("nap", 2000)
      })))
      yield* run(jobs.run(""))
      assert.deepStrictEqual([seen[0], seen.at(-1)], ["limit message", "limit message"])
    }))

  it.effect("gives an error without its class to spans and catchTag, without a warning", () =>
    Effect.gen(function*() {
      class Declined extends Data.TaggedError("Declined") {}
      const { jobs, note, seen } = yield* start
      const working = jobs.work(
        Effect.fn("pay")(function*(_, job) {
          const card = Effect.withSpan(job.step("card", Effect.andThen(note("card"), new Declined())), "card")
          const error = yield* Effect.catchTag(card, "Declined", Effect.succeed)
          yield* job.sleep("grace", 2000)
          return yield* error
        })
      )
      const lines: Array<unknown> = []
      yield* inBackground(Effect.provide(working, Logger.layer([Logger.make(({ message }) => lines.push(message))])))
      assert.include((yield* Effect.flip(run(jobs.run("")))).message, "Declined")
      assert.deepStrictEqual(seen, ["card"])
      assert.notInclude(lines.join(), "stored error")
    }))

  it.effect("gets no further step from a workflow that tests for an error's class without listing it", () =>
    Effect.gen(function*() {
      class Declined extends Data.TaggedError("Declined") {}
      const { jobs, note, seen } = yield* start
      yield* inBackground(jobs.workflow(Effect.fnUntraced(function*(_, job) {
        const error = yield* Effect.flip(job.step("card", Effect.fail(new Declined()), { attempts: 1 }))
        yield* job.step("next", note(error instanceof Declined ? "remind" : "cancel"))
      })))
      assert.include((yield* Effect.flip(run(jobs.run("")))).message, "errors: [Declined]")
      assert.deepStrictEqual(seen, [])
    }))

  it.effect("uses up the attempts if it can't reopen an error", () =>
    Effect.gen(function*() {
      const { jobs, seen } = yield* start
      yield* inBackground(jobs.work((_, job) => {
        Object.assign(job.steps().journal, { replace: () => Effect.fail("refused") })
        return seen.push(job.attempt) > 5 ? Effect.void : job.step("card", Effect.fail("busy"))
      }))
      yield* Effect.ignore(run(jobs.run("", { attempts: 3, backoff: 0 })))
      assert.deepStrictEqual(seen, [1, 2, 3])
    }))
})

describe("the transaction of a job", { tags: "slow" }, () => {
  it.effect.each([[2, "sold out", []], [3, 3, [{ n: 3 }]]] as const)(
    "has %i attempts of its own, and none in a replay",
    ([attempts, result, rows]) =>
      Effect.gen(function*() {
        const { jobs, note, seen, shop } = yield* startWith({ databases })
        yield* inBackground(jobs.work((_, job) =>
          job.transaction("book", shop, (tx) =>
            note("book").pipe(
              Effect.tap((n) => tx.run("insert into t values (?)", [n])),
              Effect.filterOrFail((n) => n === 3, () => "sold out")
            ), { attempts, backoff: 2000 }).pipe(Effect.catch(Effect.succeed), Effect.tap(job.sleep("nap", 2000)))
        ))
        assert.strictEqual(yield* run(jobs.run("")), result)
        assert.lengthOf(seen, attempts)
        assert.deepStrictEqual(yield* run(shop.all("select n from t")), [...rows])
      })
  )
})
