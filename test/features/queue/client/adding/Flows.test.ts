/**
 * Flows on a cluster in simulated time.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueues } from "../../QueueProcesses.ts"

const run = TestCluster.whileTimePasses

/** Workers return their payload with the results of its children, such as `root(a,b)`. */
const start = Effect.gen(function*() {
  const { cluster, queue, store } = yield* startQueues
  const jobs = yield* queue<string>()
  const parts = yield* queue<string>({ name: "parts" })
  const done = [] as Array<string>
  const failing = new Set<string>()
  const perform = (payload: string, { children }: JobQueue.RunningJob) => {
    if (failing.has(payload)) return Effect.fail(new JobQueue.Unrecoverable(`no ${payload}`))
    const result = children.length === 0 ? payload : `${payload}(${children.map(String).join()})`
    done.push(result)
    return Effect.succeed(result)
  }
  const work = Effect.gen(function*() {
    for (const one of [jobs, parts]) yield* inBackground(one.work(perform))
    yield* TestClock.adjust("1 second")
  })
  const left = run(Stream.runCollect(store.scan({ prefix: "_titan/" }))).pipe(
    Effect.map((all) => all.map(({ key }) => key).filter((key) => !/\/(workers|hosts|receiver)/.test(key)))
  )
  return { cluster, done, failing, jobs, left, parts, store, work }
})

const many = (length: number) => Array.from({ length }, (_, i) => ({ payload: `${i}`, queue: "parts" }))

describe("a flow", () => {
  it.effect("gives each parent the results in the order of its children, and leaves nothing", () =>
    Effect.gen(function*() {
      const { done, jobs, left, work } = yield* start
      const nested = { payload: "b", queue: "parts", children: [{ payload: "c" }, { payload: "d", priority: 1 }] }
      yield* run(jobs.add("root", { children: [{ payload: "a", delay: "5 seconds" }, nested] }))
      yield* work
      assert.deepStrictEqual(done, ["d", "c", "b(c,d)"])
      assert.deepInclude(yield* run(jobs.counts), { waiting: 1, running: 0, delayed: 1 })
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(done.slice(3), ["a", "root(a,b(c,d))"])
      assert.deepStrictEqual(yield* left, [])
    }))

  it.effect("does not run a parent whose delayed children a drain removes", () =>
    Effect.gen(function*() {
      const { done, jobs, left, work } = yield* start
      yield* work
      yield* run(jobs.add("root", { children: [{ payload: "a", delay: "1 hour" }] }))
      // The other jobs give the leader time to notice that the child is gone.
      yield* run(jobs.addMany(Array.from({ length: 330 }, () => ({ payload: "b", delay: "2 hours" }))))
      yield* run(jobs.drain)
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([done, yield* left], [[], []])
    }))

  it.effect("reports a failed job at the top, and goes on after its retry", () =>
    Effect.gen(function*() {
      const { failing, jobs, parts, work } = yield* start
      failing.add("c")
      yield* work
      const nested = { payload: "b", id: "b", queue: "parts", children: [{ payload: "c", id: "c" }] }
      const error = yield* run(
        Effect.flip(jobs.run("root", { id: "r", children: [{ payload: "a", id: "a" }, nested] }))
      )
      assert.deepInclude(error, { _tag: "JobFailed", queue: "parts", id: "c" })
      yield* TestClock.adjust("1 second")
      const root = Option.getOrThrow(yield* run(jobs.get("r")))
      assert.deepInclude(root, {
        state: "waiting",
        children: [{ queue: "jobs", id: "a", state: "completed" }, { queue: "parts", id: "b", state: "waiting" }]
      })
      assert.match(root.error ?? "", /job "c" of queue "parts" has failed.*no c/)
      assert.deepStrictEqual(Option.getOrThrow(yield* run(parts.get("c"))).parent, { queue: "parts", id: "b" })
      failing.clear()
      assert.strictEqual(yield* run(Effect.andThen(parts.retry("c"), jobs.result("r"))), "root(a,b(c))")
    }))

  it.effect("keeps the results as long as the parent's record, for a retry", () =>
    Effect.gen(function*() {
      const { done, jobs, left, work } = yield* start
      yield* run(jobs.add("root", { id: "r", keep: "5 seconds", children: many(2) }))
      yield* work
      yield* run(jobs.retry("r"))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(done, ["0", "1", "root(0,1)", "root(0,1)"])
      assert.deepStrictEqual(yield* left, [])
    }))

  it.effect.each([undefined, "wait", "fail"] as const)(
    "fails without a removed child, with onChildFailure %s",
    (onChildFailure) =>
      Effect.gen(function*() {
        const { done, jobs, work } = yield* start
        yield* run(
          jobs.add("root", { id: "root", onChildFailure, children: [{ payload: "a", id: "a" }, { payload: "b" }] })
        )
        yield* run(jobs.remove("a"))
        yield* work
        assert.deepStrictEqual(done, ["b"])
        assert.include(
          (yield* run(Effect.flip(jobs.result("root")))).message,
          `child job "a" of queue "jobs" was removed`
        )
      })
  )

  it.effect("goes on without a removed child, with onChildFailure continue", () =>
    Effect.gen(function*() {
      const { done, jobs, work } = yield* start
      yield* run(
        jobs.add("root", { onChildFailure: "continue", children: [{ payload: "a", id: "a" }, { payload: "b" }] })
      )
      yield* run(jobs.remove("a"))
      yield* work
      assert.deepStrictEqual(done, ["b", "root(undefined,b)"])
    }))

  it.effect("is removed with its parent, so that its ids are free at once", () =>
    Effect.gen(function*() {
      const { jobs, left } = yield* start
      const children = [{ payload: "a", id: "a", group: "g", children: many(100) }, { payload: "b", delay: 60_000 }]
      const add = jobs.add("root", { id: "r", children })
      const again = yield* run(Effect.all([add, add, jobs.remove("r"), add, jobs.remove("r")]))
      assert.deepStrictEqual(again.map((one) => one?.isNew), [true, false, undefined, true, undefined])
      assert.deepStrictEqual(yield* left, [])
    }))

  it.effect("lets a running child finish after its parent was removed", () =>
    Effect.gen(function*() {
      const { jobs, left, parts } = yield* start
      yield* inBackground(parts.work((payload) => Effect.as(Effect.sleep("5 seconds"), payload)))
      yield* run(jobs.add("root", { id: "r", children: many(3) }))
      yield* TestClock.adjust("1 second")
      yield* run(jobs.remove("r"))
      assert.deepInclude(yield* run(parts.counts), { waiting: 0, running: 1 })
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(yield* left, [])
    }))

  it.effect("passes results that are together larger than a value", () =>
    Effect.gen(function*() {
      const { jobs, parts } = yield* start
      yield* inBackground(parts.work((payload) => Effect.succeed(payload.repeat(700_000))))
      yield* inBackground(jobs.work((_, { children }) => Effect.succeed(`${children.join("").length}`)))
      assert.strictEqual(yield* run(jobs.run("root", { children: many(3) })), "2100000")
    }))

  it.effect("adds nothing if the id of a child is taken, even in a late part", () =>
    Effect.gen(function*() {
      const { done, jobs, left, work } = yield* start
      yield* work
      yield* run(jobs.add("other", { id: "taken", delay: "1 hour" }))
      const before = yield* left
      for (const size of [1, 150]) {
        const children = [...many(size), { payload: "x", id: "taken" }]
        const { message } = yield* run(Effect.flip(jobs.add("root", { children })))
        assert.match(message, /^not applied: job "taken" of queue "jobs" exists already/)
        assert.deepStrictEqual([done, yield* left], [[], before])
      }
    }))

  it.effect("is refused if it is too large or has a mistake", () =>
    Effect.gen(function*() {
      const { jobs, left } = yield* start
      const cycle = { payload: "a", children: [] as Array<JobQueue.ChildJob> }
      cycle.children.push(cycle)
      const cases: ReadonlyArray<[unknown, RegExp]> = [
        [many(10_000), /at most 10000 jobs/],
        [[cycle], /at most 32 levels/],
        ["a", /children must be an array/],
        [[{ data: "a" }], /a child must be an object/],
        [[{ payload: 1 }], /payload is not valid/],
        [[{ payload: "a", queue: "" }], /must not be empty/],
        [[{ payload: "a", dealy: 1 }], /dealy/],
        [[{ payload: "a", id: "/".repeat(2000) }], /must fit into a key/],
        [[{ payload: "a", id: "x" }, { payload: "b", id: "x" }], /"x" of queue "jobs" twice/]
      ]
      for (const [children, expected] of cases) {
        assert.match((yield* run(Effect.flip(jobs.add("root", { children: children as never })))).message, expected)
      }
      assert.match((yield* run(Effect.flip(jobs.adding("root", { children: many(1) })))).message, /use add or run/)
      assert.deepStrictEqual(yield* left, [])
    }))

  it.effect("vanishes if its program dies before the last part, and can then be added again", () =>
    Effect.gen(function*() {
      const { cluster, done, jobs, left, work } = yield* start
      yield* work
      let writes = 0
      const dying = KeyValueClient.make({
        ...cluster.client,
        propose: (command) => ++writes > 2 ? Effect.never : cluster.client.propose(command)
      })
      const doomed = yield* Effect.provideService(JobQueue.make({ name: "jobs" }), KeyValueClient.KeyValueClient, dying)
      const options = { id: "r", keep: 0, children: many(150) }
      yield* Effect.forkDetach(doomed.add("first", options))
      yield* TestClock.adjust("5 seconds")
      assert.isNotEmpty(yield* left)
      const second = yield* Effect.forkChild(jobs.add("second", options))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(done, [])
      yield* TestClock.adjust("20 seconds")
      assert.isTrue((yield* Fiber.join(second)).isNew)
      const all = options.children.map(({ payload }) => payload)
      assert.deepStrictEqual([done, yield* left], [[...all, `second(${all.join()})`], []])
    }))

  it.effect("goes on under a new leader after a plain transaction has completed a child", () =>
    Effect.gen(function*() {
      const { cluster, done, jobs, left, store, work } = yield* start
      yield* run(jobs.add("root", { children: [{ payload: "a", id: "a", keep: 0, queue: "parts" }, { payload: "b" }] }))
      const keys = keysOf("parts")
      const record = Txn.put(keys.endOf("a"), `completed 1 ["old","a",{}]`)
      yield* run(store.txn(Txn.all(Txn.delete({ prefix: keys.waiting }), Txn.delete(keys.job("a")), record)))
      yield* run(Effect.flatMap(cluster.leader, (id) => id === undefined ? Effect.die("no leader") : cluster.crash(id)))
      yield* TestClock.adjust("5 seconds")
      yield* work
      assert.deepStrictEqual([done, yield* left], [["b", "root(old,b)"], []])
    }))
})
