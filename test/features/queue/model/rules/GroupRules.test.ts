/** Priorities and limits in groups, on a cluster in simulated time. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import { whileTimePasses as run } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueuesWith } from "../../QueueProcesses.ts"

const start = Effect.gen(function*() {
  const { queue, store } = yield* startQueuesWith({ size: 1 })
  const seen = { order: [] as Array<string>, running: 0, most: 0 }
  const perform = (payload: string) =>
    Effect.suspend(() => {
      seen.order.push(payload)
      seen.most = Math.max(seen.most, ++seen.running)
      return Effect.ensuring(Effect.sleep(100), Effect.sync(() => seen.running--))
    })
  return { perform, queue, seen, store }
})

const inGroup = (group: string, names: string, priority = 0) =>
  Array.from(names, (payload) => ({ payload, group, priority }))

describe("a job of a group", () => {
  const cases: ReadonlyArray<[string, number, ReadonlyArray<JobQueue.JobToAdd<string>>, string]> = [
    ["takes the turn of a less urgent one", 1, inGroup("g", "U", 5), "Uxyabc"],
    ["takes one of several turns", 2, inGroup("g", "UV", 5), "UVxyabc"],
    ["with a lower priority takes none", 1, inGroup("g", "L", -5), "xyabcL"]
  ]
  it.effect.each(cases)("%s", ([, groupLimit, later, expected]) =>
    Effect.gen(function*() {
      const { perform, queue, seen } = yield* start
      const jobs = yield* queue({ groupLimit })
      const worker = yield* queue()
      yield* run(jobs.addMany([{ payload: "x" }, { payload: "y" }, ...inGroup("g", "abc")]))
      yield* run(jobs.addMany(later))
      yield* inBackground(worker.work(perform))
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(seen.order.join(""), expected)
    }))

  it.effect("passes one with a negative priority, also from a transaction", () =>
    Effect.gen(function*() {
      const { perform, queue, seen, store } = yield* start
      const jobs = yield* queue()
      yield* run(jobs.addMany([...inGroup("g", "L", -5), { payload: "x", priority: -1 }]))
      yield* run(Effect.flatMap(jobs.adding("a", { group: "g" }), (adding) => store.txn(Txn.all(adding))))
      yield* TestClock.adjust(100)
      yield* inBackground(jobs.work(perform))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(seen.order.join(""), "axL")
    }))

  it.effect("finds a turn behind many running jobs", () =>
    Effect.gen(function*() {
      const { perform, queue, seen } = yield* start
      const length = 80
      const jobs = yield* queue({ groupLimit: length + 1 })
      yield* run(jobs.addMany(Array.from({ length }, (_, i) => ({ payload: "", id: `${i}`, group: "g" }))))
      yield* inBackground(jobs.work(() => Effect.never, { concurrency: length }))
      yield* TestClock.adjust(500)
      yield* run(Effect.all([jobs.add("z", { id: "z", group: "g" }), jobs.addMany(inGroup("g", "U", 5))]))
      yield* inBackground(jobs.work(perform))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(seen.order.join(""), "Uz")
    }))

  it.effect("waits for a running one, however urgent it is", () =>
    Effect.gen(function*() {
      const { perform, queue, seen } = yield* start
      const jobs = yield* queue()
      yield* inBackground(jobs.work(perform, { concurrency: 3 }))
      yield* run(jobs.addMany(inGroup("g", "ab")))
      yield* TestClock.adjust(50)
      yield* run(jobs.addMany(inGroup("g", "U", 5)))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([seen.order.join(""), seen.most], ["aUb", 1])
    }))
})

describe("the groupLimit of a worker", () => {
  it.effect.each([[1, 5], [5, 1], [5, 2]])(
    "replaces the limit %i of the jobs with %i",
    ([added, wanted]) =>
      Effect.gen(function*() {
        const { perform, queue, seen } = yield* start
        yield* run((yield* queue({ groupLimit: added })).addMany(inGroup("g", "abcdefghij")))
        yield* inBackground((yield* queue({ groupLimit: wanted })).work(perform, { concurrency: 10 }))
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual([seen.order.join(""), seen.most], ["abcdefghij", wanted])
      })
  )

  it.effect.each([3, 100])(
    "keeps the order of jobs that were added one by one with the limit %i",
    (groupLimit) =>
      Effect.gen(function*() {
        const { queue, seen } = yield* start
        const jobs = yield* queue({ groupLimit })
        const names = Array.from({ length: groupLimit + 3 }, (_, i) => `${i}`)
        yield* run(jobs.addMany(names.slice(0, -4).map((payload) => ({ payload, group: "g" }))))
        for (const name of names.slice(-4)) yield* run(jobs.add(name, { group: "g" }))
        yield* inBackground(
          jobs.work((name) => Effect.succeed(seen.order.push(name)), { groupLimit: 1, concurrency: 5 })
        )
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual(seen.order, names)
      })
  )

  it.effect("leaves no further turns to a later worker without one", () =>
    Effect.gen(function*() {
      const { perform, queue, seen } = yield* start
      const jobs = yield* queue()
      yield* run(Effect.andThen(jobs.pause, jobs.addMany(inGroup("g", "abcde"))))
      const old = yield* inBackground(jobs.work(perform, { groupLimit: 10 }))
      yield* Effect.all([TestClock.adjust(500), run(Fiber.interrupt(old)), run(jobs.resume)])
      yield* inBackground(jobs.work(perform, { concurrency: 10 }))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([seen.order.join(""), seen.most], ["abcde", 1])
    }))

  it.effect("is the lowest of all workers, and ends with its worker", () =>
    Effect.gen(function*() {
      const { perform, queue, seen } = yield* start
      const jobs = yield* queue()
      const old = yield* inBackground(jobs.work(perform, { concurrency: 10, groupLimit: 2 }))
      yield* inBackground(jobs.work(perform, { concurrency: 10, groupLimit: 10 }))
      const most = Effect.gen(function*() {
        seen.most = 0
        yield* run(jobs.addMany(inGroup("g", "abcdefghijkl")))
        yield* TestClock.adjust("1 second")
        return seen.most
      })
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* most, 2)
      yield* run(Fiber.interrupt(old))
      assert.strictEqual(yield* most, 10)
    }))
})
