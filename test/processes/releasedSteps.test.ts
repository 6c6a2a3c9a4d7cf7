/**
 * Workers of feature level 4 and of this version take over each other's jobs with steps.
 *
 * @module-tag long/upgrades
 */
import { assert, beforeAll, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../src/features/queue/JobQueue.ts"
import { newerWorkerMs } from "../../src/features/queue/model/Limits.ts"
import * as Database from "../../src/features/sql/Database.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { inBackground } from "../features/queue/QueueProcesses.ts"
import { loadOne } from "../simulation/programs/features/queues/releasedVersions.ts"
import { describeWith } from "../tools/describeWith.ts"
import { withPages } from "./releases.ts"

const run = TestCluster.whileTimePasses

type Side = "released" | "current"

/** Makes a step that notes each run of its work. By default, it returns its name. */
type Step = (name: string, work?: Effect.Effect<unknown, unknown>) => Effect.Effect<unknown, unknown>

type Work = (job: JobQueue.JobWithSteps, step: Step) => Effect.Effect<unknown, unknown>

/** Starts a server of one version with the job "a", and a program of each version. */
const start = Effect.fnUntraced(function*(server: Side, options: Partial<TestCluster.Options> = {}) {
  const old = yield* Effect.promise(() => loadOne(withPages))
  const machine = server === "released" ? { stateMachine: old.KeyValueStore.layer } : {}
  const { client } = yield* TestCluster.make({ size: 1, seed: 1, ...machine, ...options })
  yield* TestClock.adjust("2 seconds")
  const queues = {
    released: yield* (old.JobQueue ?? assert.fail()).make<string, unknown>({ name: "jobs" }).pipe(
      Effect.provideService(old.KeyValueClient.KeyValueClient, old.KeyValueClient.make(client))
    ),
    current: yield* JobQueue.make<string, unknown>({ name: "jobs" }).pipe(
      Effect.provideService(KeyValueClient.KeyValueClient, KeyValueClient.make(client))
    )
  }
  yield* run(queues.released.add("parent", { id: "a", attempts: 1, keep: "1 hour" }))
  const steps: Array<string> = []
  const workers = new Set<Side>()
  /** Runs a worker for five seconds. A child takes eight, including its sleep. */
  const shift = Effect.fnUntraced(function*(side: Side, work: Work) {
    const working = queues[side].work((payload, job) => {
      if (payload !== "parent") return Effect.as(job.sleep("child", "8 seconds"), payload)
      workers.add(side)
      return work(
        job,
        (name, inner = Effect.succeed(name)) =>
          job.step(name, Effect.andThen(Effect.sync(() => steps.push(name)), inner))
      )
    })
    const worker = yield* inBackground(Effect.provide(working, Logger.layer([])))
    yield* TestClock.adjust("5 seconds")
    yield* run(Fiber.interrupt(worker))
  })
  const read = Effect.map(run(queues.current.get("a")), Option.getOrThrow)
  /** Begins the job in one version. Sends the message "go", and lets the other version work. */
  const handOver = Effect.fnUntraced(function*(from: Side, work: Work) {
    yield* shift(from, work)
    assert.oneOf((yield* read).state, ["delayed", "waiting"])
    assert.isTrue(yield* run(queues[from].send("a", "go", "message")))
    yield* shift(from === "released" ? "current" : "released", work)
    return yield* read
  })
  return { client, handOver, queues, read, shift, steps, workers }
})

const go = (job: JobQueue.JobWithSteps) => Effect.map(job.waitFor("go"), Option.getOrNull)

const caught: Work = (job, step) => Effect.tap(Effect.catch(step("a", Effect.fail("no")), () => step("b")), go(job))

interface Case {
  readonly work: Work
  readonly result: unknown
  readonly steps: ReadonlyArray<string>
}

const cases: Record<string, Case> = {
  "in a sleep": {
    work: (job, step) => Effect.andThen(Effect.andThen(step("a"), job.sleep("nap", "8 seconds")), step("b")),
    result: "b",
    steps: ["a", "b"]
  },
  "in a wait after a timeout": {
    work: (job, step) =>
      Effect.all([Effect.map(job.waitFor("never", { timeout: 500 }), Option.getOrNull), step("a"), go(job)]),
    result: [null, "a", "message"],
    steps: ["a"]
  },
  "in a race": {
    work: (job, step) => Effect.all([Effect.raceFirst(job.sleep("limit", "1 hour"), go(job)), step("a")]),
    result: ["message", "a"],
    steps: ["a"]
  },
  "after a race whose loser ends later": {
    work: (job, step) =>
      Effect.raceFirst(go(job), Effect.as(job.sleep("limit", 500), "limit")).pipe(
        Effect.flatMap((winner) => step(`after ${winner}`)),
        Effect.tap(job.sleep("nap", "7 seconds"))
      ),
    result: "after limit",
    steps: ["after limit"]
  },
  "after nested steps": {
    work: (job, step) => Effect.tap(step("outer", Effect.all([step("a"), step("b")])), go(job)),
    result: ["a", "b"],
    steps: ["outer", "a", "b"]
  },
  "with an unfinished child": {
    work: (job, step) => Effect.all([step("a"), job.waitForChildren("parts", [{ payload: "child" }])]),
    result: ["a", ["child"]],
    steps: ["a"]
  }
}

const sides: ReadonlyArray<Side> = ["released", "current"]

for (const from of sides) {
  describeWith(["the git history"], `the other version finishes the job of a ${from} worker`, () => {
    for (const server of sides) {
      for (const [title, expected] of Object.entries(cases)) {
        it.effect(`${title}, on a ${server} server`, () =>
          Effect.gen(function*() {
            const { handOver, steps } = yield* start(server)
            assert.deepInclude(yield* handOver(from, expected.work), { state: "completed", result: expected.result })
            assert.deepStrictEqual(steps, expected.steps)
          }))
      }

      it.effect(`inside a step, with the same key, on a ${server} server`, () =>
        Effect.gen(function*() {
          const { handOver, steps } = yield* start(server)
          const keys: Array<string> = []
          const work: Work = (job, step) =>
            job.step("outer", ({ key }) => Effect.all([step("a"), keys.push(key) === 1 ? Effect.never : step("b")]))
          assert.deepInclude(yield* handOver(from, work), { result: ["a", "b"] })
          assert.deepStrictEqual(steps, ["a", "b"])
          assert.deepStrictEqual(keys, [keys[0], keys[0]])
        }))

      if (from === "current" && server === "current") continue
      it.effect(`after a caught failure, whose step runs once more, on a ${server} server`, () =>
        Effect.gen(function*() {
          const { handOver, steps } = yield* start(server)
          assert.deepInclude(yield* handOver(from, caught), { result: "b" })
          assert.deepStrictEqual(steps, ["a", "b", "a"])
        }))
    }

    it.effect("after a transaction, which takes effect once", () =>
      Effect.gen(function*() {
        const databases = { shop: { migrations: { "1_t": "create table t (n)" } } }
        const { client, handOver } = yield* start("current", { databases })
        const shop = Database.make(client, "shop")
        const work: Work = (job) =>
          Effect.tap(job.transaction("book", shop, (tx) => Effect.as(tx.run("insert into t values (1)"), 7)), go(job))
        assert.deepInclude(yield* handOver(from, work), { result: 7 })
        assert.deepStrictEqual(yield* run(shop.all("select n from t")), [{ n: 1 }])
      }))
  })
}

const newerCases: Record<string, Case> = {
  "a stored failure": { work: caught, result: "b", steps: ["a", "b"] },
  "a step between its attempts": {
    work: (job) => Effect.flip(job.step("a", Effect.fail("no"), { attempts: 2, backoff: "8 seconds" })),
    result: "no",
    steps: []
  },
  "a repeated sleep": {
    work: (job) => Effect.andThen(Effect.all([job.sleep("nap", 1), job.sleep("nap", 1)]), go(job)),
    result: "message",
    steps: []
  },
  "a repeated wait": {
    work: (job) => Effect.andThen(job.waitFor("go", { timeout: 1 }), go(job)),
    result: "message",
    steps: []
  }
}

beforeAll(allowStepsInWork)

describeWith(["the git history"], "at feature level 5, a released worker never gets a job", () => {
  for (const [title, expected] of Object.entries(newerCases)) {
    it.effect(`with ${title}`, () =>
      Effect.gen(function*() {
        const { handOver, read, shift, steps, workers } = yield* start("current")
        assert.oneOf((yield* handOver("current", expected.work)).state, ["delayed", "waiting"])
        assert.deepStrictEqual([...workers], ["current"])
        yield* TestClock.adjust(newerWorkerMs.absent)
        yield* shift("current", expected.work)
        assert.deepInclude(yield* read, { state: "completed", attempts: 1, result: expected.result })
        assert.deepStrictEqual(steps, expected.steps)
      }))
  }
})

describeWith(["the git history"], "an idle released worker", () => {
  it.effect("gets a job behind one that needs a newer worker, which is busy", () =>
    Effect.gen(function*() {
      const { queues: { current, released }, shift } = yield* start("current")
      yield* shift("current", caught)
      yield* inBackground(current.work(() => Effect.never))
      yield* Effect.andThen(run(current.add("long")), TestClock.adjust("1 second"))
      const done: Array<string> = []
      yield* inBackground(released.work((payload) => Effect.sync(() => done.push(payload))))
      yield* TestClock.adjust("1 second")
      yield* run(Effect.andThen(current.send("a", "go", "message"), current.add("plain")))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(done, ["plain"])
    }))
})
