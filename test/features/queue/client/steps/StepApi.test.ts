/**
 * The steps of jobs, with Effect.
 *
 * @module-tag long/features
 */
import { assert, describe, expectTypeOf, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Tracer from "effect/Tracer"
import { Buffer } from "node:buffer"
import { onTestFinished } from "vitest"
import type { StepError } from "../../../../../src/features/queue/client/steps/records/StepJournal.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import * as Database from "../../../../../src/features/sql/Database.ts"
import { OutcomeUnknown } from "../../../../../src/services/errors/RaftErrors.ts"
import * as TestCluster from "../../../../../src/testing/TestCluster.ts"
import { fill, inBackground, queueOver, startQueuesWith } from "../../QueueProcesses.ts"
import { allowStepsInWork } from "./olderWork.ts"
import { databases, start, startWith } from "./stepCluster.ts"

const run = TestCluster.whileTimePasses

describe("a step", () => {
  it.effect("and a message have the type of their schema in every run", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      const schema = Schema.DateFromString
      yield* inBackground(jobs.workflow(Effect.fnUntraced(function*(_, job) {
        yield* note(yield* job.step("now", Effect.succeed(new Date(1)), { schema }))
        yield* note(yield* job.waitFor("then", { schema }))
      })))
      yield* run(jobs.add("", { id: "a" }))
      yield* TestClock.adjust("1 second")
      yield* run(Effect.andThen(jobs.send("a", "then", new Date(2), { schema }), jobs.result("a")))
      assert.deepStrictEqual(seen, [new Date(1), new Date(1), Option.some(new Date(2))])
    }))

  it.effect("gets a message that has come since the run began, although its wait times out at once", () =>
    Effect.gen(function*() {
      const { jobs } = yield* start
      yield* inBackground(jobs.workflow((_, job) => {
        const sent = job.step("send", jobs.send(job.id, "go", "in time"))
        return Effect.map(Effect.andThen(sent, job.waitFor("go", { timeout: 0 })), Option.getOrNull)
      }))
      assert.strictEqual(yield* run(jobs.run("")), "in time")
    }))

  it.effect("can be retried with its key, but a finished one can't be repeated", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      yield* inBackground(jobs.workflow((_, job) => {
        const flaky = job.step("a", ({ key }) => Effect.filterOrFail(note(key), (count) => count === 3))
        return Effect.andThen(Effect.retry(flaky, { times: 5 }), flaky)
      }))
      assert.include((yield* Effect.flip(run(jobs.run("")))).message, "two steps with the name \"a\"")
      assert.deepStrictEqual([seen.length, new Set(seen).size], [3, 1])
    }))

  it.effect("does not begin again after losing a race, and ends before a parallel wait suspends", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      yield* inBackground(jobs.workflow(Effect.fnUntraced(function*(_, job) {
        const stuck = job.step("stuck", Effect.andThen(note("stuck"), Effect.never))
        const winner = yield* Effect.race(stuck, Effect.as(job.sleep("limit", 2000), "limit"))
        const slow = job.step("slow", Effect.delay(note("slow"), 3000))
        return [winner, ...yield* Effect.all([slow, Effect.as(job.sleep("nap", 9000), "nap")], { concurrency: 2 })]
      })))
      assert.deepStrictEqual(yield* run(jobs.run("")), ["limit", 2, "nap"])
      assert.deepStrictEqual(seen, ["stuck", "slow"])
    }))

  it.effect("waits in an uninterruptible region too, but not inside a step", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      yield* inBackground(jobs.workflow((place, job) => {
        const nap = Effect.andThen(note(place), job.sleep("nap", 2000))
        const undo = job.step("undo", note("undo"))
        return place === "step"
          ? job.step("a", nap)
          : Effect.uninterruptible(Effect.onError(nap, () => Effect.ignore(undo)))
      }))
      yield* run(jobs.run("region"))
      assert.include((yield* Effect.flip(run(jobs.run("step")))).message, "can't wait inside a step")
      assert.deepStrictEqual(seen, ["region", "region", "step"])
    }))

  it.effect("warns if its wait interrupts an effect that is no step", () =>
    Effect.gen(function*() {
      const { jobs, seen } = yield* start
      const working = jobs.workflow((kind, job) => {
        const wait = Effect.annotateLogs(job.waitFor("go"), { kind })
        if (kind === "alone") return wait
        return kind === "steps"
          ? Effect.race(wait, job.sleep("limit", "1 day"))
          : Effect.race(wait, kind === "timeout" ? Effect.sleep("1 day") : Effect.never)
      })
      const logger = Logger.map(Logger.formatStructured, ({ annotations }) => void seen.push(annotations.kind))
      yield* inBackground(Effect.provide(working, Logger.layer([logger])))
      yield* run(
        jobs.addMany(["alone", "steps", "timeout", "other"].map((payload) => ({ payload, timeLimit: "1 minute" })))
      )
      // The job first stays for half of its time limit, so that a request can end.
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(seen, [])
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(seen, ["other"])
    }))

  it.effect("is part of the span of its run, which a wait ends without an error", () =>
    Effect.gen(function*() {
      const { jobs } = yield* start
      const spans = [] as Array<Tracer.Span>
      const tracer = Tracer.make({
        span: (options) => spans[spans.push(new Tracer.NativeSpan(options)) - 1] as Tracer.Span
      })
      const working = jobs.workflow((_, job) =>
        Effect.andThen(job.step("a", Effect.withSpan(Effect.void, "charge")), job.sleep("nap", 2000))
      )
      yield* inBackground(Effect.withTracer(working, tracer))
      yield* run(jobs.run(""))
      const runs = spans.filter(({ name }) => name === "process jobs")
      assert.deepStrictEqual(runs.map(({ status }) => status._tag === "Ended" && status.exit._tag), [
        "Success",
        "Success"
      ])
      const parents = spans.filter(({ name }) => name === "charge").map(({ parent }) =>
        Option.getOrThrow(parent).spanId
      )
      assert.deepStrictEqual(parents, [runs[0]?.spanId])
    }))

  it.effect("does not begin in a worker that has not yet heard of its loss", () =>
    Effect.gen(function*() {
      const { jobs, note, seen, store } = yield* start
      const lose = Effect.uninterruptible(store.deleteRange({ prefix: keysOf("jobs").running }))
      yield* inBackground(
        jobs.workflow((_, job) =>
          Effect.uninterruptible(Effect.all([lose, note("lost"), job.step("charge", note("charge"))]))
        )
      )
      yield* run(jobs.add(""))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(seen, ["lost"])
    }))

  it.effect("is stored by a worker that stops just when it ends", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      const stop = Effect.sync(() => first.interruptUnsafe())
      const first: Fiber.Fiber<void, unknown> = yield* inBackground(
        jobs.workflow((_, job) => job.step("a", Effect.tap(note("first"), Effect.forkDetach(stop))))
      )
      yield* run(Effect.andThen(jobs.add("", { id: "a" }), Fiber.await(first)))
      yield* inBackground(jobs.workflow((_, job) => job.step("a", note("second"))))
      assert.deepStrictEqual([yield* run(jobs.result("a")), seen], [1, ["first"]])
    }))

  it.effect("waits for room in a full store, without another attempt", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* startQueuesWith({ size: 1, storeBytesMax: 1 << 20 })
      const jobs = yield* queue({ attempts: 1 })
      yield* run(Effect.andThen(jobs.add("", { id: "a" }), fill(store)))
      let runs = 0
      const large = Effect.sync(() => `${++runs}`.repeat(300_000))
      yield* inBackground(jobs.workflow((_, job) => Effect.map(job.step("a", large), (text) => text[0])))
      yield* TestClock.adjust("5 seconds")
      assert.deepInclude(Option.getOrThrow(yield* run(jobs.get("a"))), { state: "running" })
      yield* run(store.deleteRange({ prefix: "filler/" }))
      assert.strictEqual(yield* run(jobs.result("a")), "1")
    }))

  it.effect("shares its command with the steps of other jobs, and fails alone if it can never fit", () =>
    Effect.gen(function*() {
      onTestFinished(allowStepsInWork())
      const { queue, store } = yield* startQueuesWith({ size: 1, quotas: ["queue:jobs=50000"] })
      const jobs = yield* queue({ attempts: 1 })
      const together = Latch.makeUnsafe()
      const resultOf = (text: string) => Effect.as(together.await, text === "large" ? "x".repeat(100_000) : text)
      yield* inBackground(jobs.work((text, job) => job.step("a", resultOf(text)), { concurrency: 5 }))
      const round = Effect.fnUntraced(function*(ids: ReadonlyArray<string>) {
        yield* Effect.andThen(together.close, run(jobs.addMany(ids.map((id) => ({ id, payload: id })))))
        yield* Effect.all([TestClock.adjust(100), together.open, TestClock.adjust(100)])
      })
      yield* round(["1", "2", "3", "4", "5"])
      const { items } = yield* run(store.range(`${keysOf("jobs").root}steps/`))
      assert.deepStrictEqual([items.length, new Set(items.map(({ revision }) => revision)).size], [5, 2])
      yield* round(["6", "large", "7"])
      assert.deepInclude(yield* run(jobs.counts), { completed: 7, failed: 1 })
      assert.include(
        (yield* run(Effect.flip(jobs.result("large")))).message,
        "can't be stored: it has over 50000 bytes"
      )
    }))

  it.effect("finds room in a quota that messages have filled", () =>
    Effect.gen(function*() {
      const { queue } = yield* startQueuesWith({ size: 1, quotas: ["queue:jobs=50000"] })
      const jobs = yield* queue()
      yield* run(jobs.add("", { id: "a" }))
      const flood = Effect.forEach(Array.from({ length: 100 }), (_, i) => jobs.send("a", `${i}`, "x".repeat(1000)))
      assert.strictEqual((yield* run(Effect.flip(flood)))._tag, "DiskFull")
      yield* inBackground(jobs.workflow((_, job) => Effect.as(job.step("a", Effect.succeed("x".repeat(3000))), "done")))
      assert.strictEqual(yield* run(jobs.result("a")), "done")
    }))

  it.effect("is reported as suspended while it waits", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      yield* inBackground(Stream.runForEach(jobs.events, (event) => note("isSuspended" in event || event.type)))
      yield* inBackground(jobs.workflow((_, job) => job.sleep("nap", 2000)))
      yield* run(jobs.run("", { id: "a" }))
      yield* TestClock.adjust(100)
      assert.deepStrictEqual(seen, ["added", "started", true, "started", "completed"])
    }))

  it.effect("keeps a race that it has won, although the answer for its record is lost", () =>
    Effect.gen(function*() {
      const { cluster: { client }, note, seen } = yield* start
      let isLost = false
      const lose = Effect.delay(Effect.fail(new OutcomeUnknown()), "10 seconds")
      const propose: typeof client.propose = (command) =>
        Effect.tap(client.propose(command), () => {
          if (isLost || !Buffer.from(command).includes("step/a")) return Effect.void
          isLost = true
          return lose
        })
      const jobs = yield* queueOver({ ...client, propose })
      yield* inBackground(
        jobs.workflow((_, job) =>
          Effect.race(job.step("a", Effect.succeed("a")), job.step("b", Effect.delay(Effect.succeed("b"), 2000))).pipe(
            Effect.flatMap(note),
            Effect.andThen(job.sleep("settle", "20 seconds"))
          )
        )
      )
      yield* Effect.andThen(run(jobs.add("")), TestClock.adjust("40 seconds"))
      assert.deepStrictEqual(seen, ["a", "a"])
    }))
})

describe("the transaction of a job", { tags: "slow" }, () => {
  it.effect("has the errors of its body and its database, and a failed one leaves nothing", () =>
    Effect.gen(function*() {
      const { jobs, shop } = yield* startWith({ databases })
      yield* inBackground(jobs.workflow((_, job) => {
        const book = (n: number) =>
          job.transaction(
            "book",
            shop,
            (tx) =>
              Effect.andThen(
                tx.run("insert into t values (?)", [n]),
                n === 1 ? Effect.fail("sold out" as const) : Effect.succeed(n)
              )
          )
        const now = Effect.succeed(new Date(0))
        expectTypeOf(job.step("a", now)).toEqualTypeOf<Effect.Effect<string, StepError>>()
        expectTypeOf(job.step("a", now, { schema: Schema.Date })).toEqualTypeOf<Effect.Effect<Date, StepError>>()
        expectTypeOf(book).returns.toEqualTypeOf<Effect.Effect<number, "sold out" | Database.SqlFailure | StepError>>()
        return Effect.tap(Effect.catch(book(1), () => book(2)), job.sleep("nap", 10))
      }))
      assert.strictEqual(yield* run(jobs.run("")), 2)
      assert.deepStrictEqual(yield* run(shop.all("select n from t")), [{ n: 2 }])
    }))

  it.effect("lets no further step run once it has found that the job is lost", () =>
    Effect.gen(function*() {
      const { jobs, note, seen, shop, store } = yield* startWith({ databases })
      yield* inBackground(
        jobs.workflow((_, job) =>
          job.transaction(
            "book",
            shop,
            () => Effect.all([store.deleteRange({ prefix: keysOf("jobs").running }), note("lost")], { discard: true })
          )
            .pipe(
              Effect.catch(() => job.step("refund", note("refund"))),
              Effect.uninterruptible
            )
        )
      )
      yield* run(jobs.add(""))
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(seen, ["lost"])
    }))

  it.effect("stays the loser of a race that it has lost by a late answer", () =>
    Effect.gen(function*() {
      const { jobs, note, seen, shop } = yield* startWith({ databases })
      const isCommitted = Latch.makeUnsafe()
      const late: Pick<typeof shop, "transaction"> = {
        transaction: (body) => Effect.tap(shop.transaction(body), Effect.andThen(isCommitted.open, Effect.sleep(500)))
      }
      yield* inBackground(jobs.workflow((_, job) => {
        const book = job.transaction("book", late, (tx) => Effect.as(tx.run("insert into t values (1)"), "book"))
        const rivals = [book, job.step("ask", Effect.as(isCommitted.await, "ask"))]
        const both = Effect.forEach(rivals, Effect.flatMap(note), { concurrency: 2 })
        return Effect.andThen(both, job.sleep("nap", 2000))
      }))
      yield* run(jobs.run(""))
      assert.deepStrictEqual(seen, ["ask", "book", "ask", "book"])
    }))

  it.effect("refuses a database that is not for Effect", () =>
    Effect.gen(function*() {
      const { jobs } = yield* startWith({})
      const others = [undefined, { transaction: () => ({}) }, { transaction: () => Promise.reject(new Error("no")) }]
      yield* inBackground(
        jobs.workflow((i, job) => job.transaction("book", others[Number(i)] as never, () => Effect.void))
      )
      for (const id of Object.keys(others)) {
        yield* run(jobs.add(id, { id }))
        assert.include((yield* run(Effect.flip(jobs.result(id)))).message, "takes the result of Database.named")
      }
    }))

  it.effect("uses no attempt in an outage", () =>
    Effect.gen(function*() {
      onTestFinished(allowStepsInWork())
      const { cluster, jobs, shop } = yield* startWith({ databases })
      const [server = ""] = cluster.ids
      const outage = Effect.andThen(
        cluster.crash(server),
        Effect.forkDetach(Effect.delay(cluster.restart(server), "40 seconds"))
      )
      yield* inBackground(jobs.work((_, job) =>
        Effect.all([
          job.step("a", Effect.void),
          outage,
          job.transaction("book", shop, (tx) => tx.run("insert into t values (1)"))
        ], { discard: true }), { ttl: "5 minutes" }))
      yield* run(Effect.andThen(shop.all("select n from t"), jobs.add("", { id: "a" })))
      yield* TestClock.adjust("50 seconds")
      yield* run(jobs.result("a"))
      assert.lengthOf(yield* run(shop.all("select n from t")), 1)
    }))
})
