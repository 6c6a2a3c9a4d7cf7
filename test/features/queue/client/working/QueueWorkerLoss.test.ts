/** Jobs that their worker loses, and jobs of dead workers, in simulated time. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Pages from "../../../../../src/features/queue/client/lookup/JobPages.ts"
import { countJobs } from "../../../../../src/features/queue/client/PersistedQueueAdmin.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import { KeyValueClient } from "../../../../../src/layers/kv/KeyValueClient.ts"
import { whileTimePasses as run } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, Link, queueOver, startQueuesWith } from "../../QueueProcesses.ts"

/** Starts a worker whose jobs take a minute. */
const start = Effect.gen(function*() {
  const { cluster, queue, store } = yield* startQueuesWith({ size: 1 })
  const jobs = yield* queue()
  const link = new Link()
  const log = [] as Array<string>
  const work = (name: string, over: Link) =>
    Effect.flatMap(queueOver(cluster.client, over), (own) =>
      inBackground(own.work((payload) =>
        Effect.onInterrupt(
          Effect.suspend(() => {
            log.push(`${name} begins ${payload}`)
            return Effect.sleep("1 minute")
          }),
          () => Effect.sync(() => log.push(`${name} stops ${payload}`))
        ), { ttl: "3 seconds" })))
  yield* work("first", link)
  yield* Effect.addFinalizer(() => Effect.sync(() => link.restore()))
  const begin = <E, R>(add: Effect.Effect<unknown, E, R>) => Effect.andThen(run(add), TestClock.adjust("1 second"))
  const die = Effect.andThen(Effect.sync(() => link.cut()), TestClock.adjust("5 seconds"))
  return { begin, die, jobs, link, log, store, work }
})

describe("a worker", () => {
  it.effect("stops a job that another one has taken over, and goes on", () =>
    Effect.gen(function*() {
      const { begin, die, jobs, link, log, work } = yield* start
      yield* Effect.all([begin(jobs.add("a")), die, work("second", new Link()), TestClock.adjust("2 seconds")])
      link.restore()
      yield* TestClock.adjust("2 seconds")
      yield* begin(jobs.add("b"))
      assert.deepStrictEqual(log, ["first begins a", "second begins a", "first stops a", "first begins b"])
    }))

  it.effect("stops a job that an operator has deleted", () =>
    Effect.gen(function*() {
      const { begin, jobs, log } = yield* start
      yield* Effect.all([begin(jobs.add("a")), begin(jobs.delete({ force: true }))])
      assert.deepStrictEqual(log, ["first begins a", "first stops a"])
    }))

  it.effect("goes on with a job that nobody has taken while it was cut off", () =>
    Effect.gen(function*() {
      const { begin, die, jobs, link, log } = yield* start
      yield* Effect.all([begin(jobs.add("a")), die])
      link.restore()
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(log, ["first begins a"])
      assert.deepInclude(yield* run(jobs.counts), { running: 1, waiting: 0 })
    }))
})

describe("the job of a dead worker", () => {
  it.effect("waits, in every count and list", () =>
    Effect.gen(function*() {
      const { begin, die, jobs, store } = yield* start
      yield* Effect.all([begin(jobs.add("a", { id: "a" })), die])
      assert.deepInclude(yield* run(jobs.counts), { running: 0, waiting: 1 })
      const counted = yield* run(Effect.provideService(countJobs("jobs"), KeyValueClient, store))
      assert.deepInclude(counted, { running: 0, waiting: 1 })
      assert.deepInclude(Option.getOrThrow(yield* run(jobs.get("a"))), { state: "waiting", attempts: 1, payload: "a" })
      for (const [state, length] of [["running", 0], ["waiting", 1]] as const) {
        assert.lengthOf(yield* run(Stream.runCollect(jobs.jobs(state))), length)
        const page = Pages.page(store, keysOf("jobs"), state, { after: undefined, limit: 5, bytesMax: 99 })
        assert.lengthOf((yield* run(page)).jobs, length)
      }
    }))

  it.effect("gets new attempts from retry", () =>
    Effect.gen(function*() {
      const { begin, die, jobs, log, work } = yield* start
      yield* Effect.all([begin(jobs.add("a", { id: "a", attempts: 1, group: "g" })), die, begin(jobs.retry("a"))])
      yield* begin(work("second", new Link()))
      assert.deepStrictEqual(log, ["first begins a", "second begins a"])
    }))

  it.effect.each(["remove", "drain", "delete", "remove its parent"])(
    "is removed by: %s",
    (how) =>
      Effect.gen(function*() {
        const { begin, die, jobs, store } = yield* start
        const child = { payload: "a", id: "a", group: "g" }
        yield* begin(
          how === "remove its parent" ? jobs.add("p", { id: "p", children: [child] }) : jobs.addMany([child])
        )
        const events: Array<string> = []
        yield* inBackground(
          Stream.runForEach(jobs.events, ({ id, type }) => Effect.succeed(events.push(`${type} ${id}`)))
        )
        yield* die
        const remove = jobs.remove(how === "remove" ? "a" : "p")
        yield* begin<unknown, never>(how === "drain" ? jobs.drain : how === "delete" ? jobs.delete() : remove)
        assert.strictEqual(events.at(-1), "removed a")
        assert.deepStrictEqual((yield* run(store.range("_titan/"))).items, [])
      })
  )
})
