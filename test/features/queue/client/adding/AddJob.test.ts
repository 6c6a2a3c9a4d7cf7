/**
 * Programs that add jobs, and whose knowledge of the queue can be outdated.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, Link, queueOver, startCluster } from "../../QueueProcesses.ts"

describe("one job wakes one of many workers", () => {
  it.effect.each([0, 20])(
    "although all have come since the last job, after %i others",
    (earlier) =>
      Effect.gen(function*() {
        const { cluster } = yield* startCluster()
        const source = yield* queueOver(cluster.client)
        const link = new Link()
        const work = Effect.gen(function*() {
          const queue = yield* queueOver(cluster.client, link)
          yield* Effect.forkScoped(queue.work(() => Effect.void))
        })
        const start = Effect.fnUntraced(function*(count: number) {
          const scope = yield* Scope.make()
          yield* whileTimePasses(Scope.provide(Effect.replicateEffect(work, count, { discard: true }), scope))
          yield* TestClock.adjust("2 seconds")
          return scope
        })
        const first = yield* start(earlier)
        yield* whileTimePasses(source.add("first"))
        yield* TestClock.adjust("1 second")
        yield* whileTimePasses(Scope.close(first, Exit.void))
        const second = yield* start(20)
        link.writes = 0
        yield* whileTimePasses(source.add("second"))
        yield* TestClock.adjust("1 second")
        assert.isAtMost(link.writes, 2)
        yield* whileTimePasses(Scope.close(second, Exit.void))
      })
  )
})

it.effect("a job of an idle program starts before those that addMany adds in the same tick", () =>
  Effect.gen(function*() {
    const { cluster } = yield* startCluster()
    const queue = yield* queueOver(cluster.client)
    const done: Array<string> = []
    yield* whileTimePasses(queue.add("earlier"))
    yield* whileTimePasses(Effect.all([queue.add("one"), queue.addMany([{ payload: "many" }])], { concurrency: 2 }))
    yield* inBackground(queue.work((text) => Effect.sync(() => void done.push(text))))
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(done, ["earlier", "one", "many"])
  }))

it.effect("more jobs than one write has room for start in order", () =>
  Effect.gen(function*() {
    const { cluster } = yield* startCluster()
    const queue = yield* queueOver(cluster.client)
    const done: Array<string> = []
    yield* inBackground(queue.work((text) => Effect.sync(() => void done.push(text))))
    for (const text of ["first", "second"]) {
      yield* TestClock.adjust("1 second")
      yield* whileTimePasses(queue.add(text))
    }
    yield* TestClock.adjust("1 second")
    const texts = Array.from({ length: 42 }, (_, i) => String(i))
    yield* whileTimePasses(Effect.forEach(texts, (text) => queue.add(text), { concurrency: "unbounded" }))
    yield* TestClock.adjust("2 seconds")
    assert.deepStrictEqual(done, ["first", "second", ...texts])
  }))

it.effect("jobs that are added together are refused together if no server answers", () =>
  Effect.gen(function*() {
    const { cluster } = yield* startCluster()
    const queue = yield* queueOver(cluster.client)
    yield* whileTimePasses(queue.add("first"))
    for (const id of ["n1", "n2", "n3"]) yield* cluster.crash(id)
    const adding = yield* Effect.forkChild(
      Effect.all(Array.from({ length: 30 }, () => Effect.exit(queue.add("text"))), { concurrency: "unbounded" })
    )
    yield* TestClock.adjust("10 seconds")
    assert.isDefined(adding.pollUnsafe())
    const exits = yield* Fiber.join(adding)
    assert.isTrue(exits.every((exit) => exit._tag === "Failure"))
  }))
