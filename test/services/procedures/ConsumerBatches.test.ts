import { assert, describe, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import * as Machine from "../../../src/services/Machine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { Till, TillLive } from "./till.ts"

const inCluster = Effect.provide(
  Layer.provideMerge(Machine.serve([TillLive], (machines) => TestCluster.layer({ machines })), Logger.layer([]))
)

type Batch = ReadonlyArray<Machine.DeliveredEvent<string>>

/** Starts a consumer, and returns the list of the batches that it gets. */
const consume = Effect.fnUntraced(
  function*(batchSize: number, handle: (batch: Batch) => Effect.Effect<unknown, string>) {
    const batches: Array<Batch> = []
    yield* Layer.build(Till.layerBatchConsumer("copy", { start: "oldest", batchSize }, (batch) => {
      batches.push(batch)
      return handle(batch)
    }))
    yield* TestClock.adjust("3 seconds")
    return batches
  }
)

const textsOf = (batches: ReadonlyArray<Batch>) => batches.map((batch) => batch.map(({ event }) => event).join(""))

const emit = (text: string) => Effect.flatMap(Till.client, (till) => till.Emit({ events: text.split("") }))

describe("a consumer of batches", () => {
  it.effect("gets an event at once, and then the waiting ones together, with the ids that other consumers get", () =>
    Effect.gen(function*() {
      const single: Array<Machine.DeliveredEvent<string>> = []
      const note = (event: string, at: { id: string; index: number }) =>
        Effect.sync(() => single.push({ event, ...at }))
      yield* Layer.build(Till.layerConsumer("single", { start: "oldest" }, note))
      const batches = yield* consume(4, () => Effect.sleep("1 minute"))
      for (const text of ["a", "b", "cd", "efg", "h"]) yield* emit(text)
      yield* TestClock.adjust("5 minutes")
      assert.deepStrictEqual(textsOf(batches), ["a", "bcde", "fgh"])
      assert.deepStrictEqual(batches.flat(), single)
    }).pipe(Effect.scoped, inCluster))

  it.effect("fills a batch from several messages of its subscription", () =>
    Effect.gen(function*() {
      const batches = yield* consume(700, () => Effect.sleep("1 minute"))
      yield* emit("a")
      yield* Effect.forEach(Arr.range(1, 701), () => emit("b"), { concurrency: "unbounded" })
      yield* TestClock.adjust("130 seconds")
      assert.deepStrictEqual(batches.map((batch) => batch.length), [1, 700, 1])
    }).pipe(Effect.scoped, inCluster))

  it.effect("repeats a failed batch, and the next leader resumes inside the command where the last batch ended", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      for (const text of ["a", "bcde"]) yield* emit(text)
      let isUp = false
      const batches = yield* consume(3, ([first]) => isUp || first?.event === "a" ? Effect.void : Effect.fail("down"))
      assert.deepStrictEqual(textsOf(batches).slice(0, 3), ["abc", "de", "de"])
      const leader = yield* cluster.awaitLeader
      const { ownMachines } = yield* cluster.node(leader).status
      assert.include(ownMachines?.[0]?.consumers?.[0], { backlog: 2, error: "Error: down" })

      yield* cluster.crash(leader)
      const failed = batches.splice(0).at(-1)
      isUp = true
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual<unknown>(batches, [failed])
    }).pipe(Effect.scoped, inCluster))

  it("needs a size, which a consumer of single events refuses", () => {
    const handler = () => Effect.void
    for (const batchSize of [0, 1.5, Infinity, undefined as never]) {
      assert.throws(() => Till.layerBatchConsumer("copy", { start: "now", batchSize }, handler), /option batchSize/)
    }
    const options = { start: "now", batchSize: 10 } as const
    assert.throws(() => Till.layerConsumer("copy", options, handler), /use layerBatchConsumer/)
  })
})
