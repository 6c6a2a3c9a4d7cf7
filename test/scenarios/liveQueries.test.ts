/** Follows a machine's query through faults. `processes/live.test.ts` adds the WebSocket. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { LiveQuery, Machine, RaftClient, StateMachine } from "titan-raft"
import { TestCluster } from "titan-raft/testing"
import { memoryGrowth } from "../heldMemory.ts"

const procedures = {
  commands: [Rpc.make("Bid", { success: Schema.Int })],
  queries: [
    Rpc.make("Lot", {
      payload: { bytes: Schema.Int },
      success: Schema.Struct({ price: Schema.Int, text: Schema.String })
    })
  ]
}

let runs = 0

const answer = (price: number, bytes: number) => {
  runs++
  return Result.succeed({ price, text: "x".repeat(bytes) })
}

const Lot = Machine.make("lot", procedures)
const LotLive = Lot.implement({ state: Schema.Int, initial: 0 })({
  Bid: (price) => Result.succeed({ state: price + 1, result: price + 1 }),
  Lot: (price, { bytes }) => answer(price, bytes)
})

/** The switch itself changes the answer. */
const Next = Machine.make("lot", { ...procedures, version: 2, previous: Lot })
const NextLive = Machine.upgrade(
  LotLive,
  Next.implement({ state: Schema.Struct({ price: Schema.Int }), initial: { price: 0 } })({
    Bid: ({ price }) => Result.succeed({ state: { price: price + 1 }, result: price + 1 }),
    Lot: ({ price }, { bytes }) => answer(price, bytes)
  }),
  { state: (price) => ({ price: 100 * price }) }
)

const inCluster = Effect.provide(Machine.serve([LotLive], (machines) => TestCluster.layer({ machines })))

/** Returns the client of a program that reads from the leader, but watches only at this server. */
const clientAt = Effect.fnUntraced(function*(id: string) {
  const cluster = yield* TestCluster.TestCluster
  const client = { ...cluster.client, subscribe: cluster.node(id).subscribe }
  const layer = Layer.provide(Layer.fresh(Lot.layerClient()), Layer.succeed(RaftClient.RaftClient, client))
  return Context.get(yield* Layer.build(layer), Lot.client)
})

const open = Effect.fnUntraced(function*<E>(
  watch: Stream.Stream<{ readonly price: number }, E>,
  reading: Effect.Effect<void> = Effect.void
) {
  const prices: Array<number> = []
  yield* LiveQuery.follow(watch).pipe(
    Stream.runForEach(({ price }) => Effect.andThen(Effect.sync(() => prices.push(price)), reading)),
    Effect.forkScoped
  )
  yield* TestClock.adjust(200)
  return prices
})

const small = { bytes: 0 }

describe("a page", () => {
  it.effect("that joins a lagging server gets nothing older than its bid, although others watch there", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const lot = yield* Lot.client
      yield* lot.Bid()
      const id = (yield* cluster.awaitLeader) === "n1" ? "n2" : "n1"
      const behind = yield* clientAt(id)
      const other = yield* open(behind.watch.Lot(small))
      yield* cluster.isolate(id)
      yield* lot.Bid()
      const page = yield* open(behind.watch.Lot(small))
      assert.deepStrictEqual({ other, page }, { other: [1], page: [] })
      yield* Effect.andThen(cluster.heal, TestClock.adjust("10 seconds"))
      assert.deepStrictEqual({ other, page }, { other: [1, 2], page: [2] })
    }).pipe(Effect.scoped, inCluster))

  it.effect.each(["crash", "pause", "isolate"] as const)(
    "goes on while each server in turn has the fault %s",
    (fault) =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.TestCluster
        const lot = yield* Lot.client
        yield* lot.Bid()
        const pages = yield* Effect.replicateEffect(open(lot.watch.Lot(small)), 4)
        for (const id of cluster.ids) {
          yield* cluster[fault](id)
          yield* TestClock.adjust("3 seconds")
          const price = yield* lot.Bid()
          yield* TestClock.adjust("15 seconds")
          for (const prices of pages) assert.strictEqual(prices.at(-1), price)
          yield* { crash: cluster.restart(id), pause: cluster.resume(id), isolate: cluster.heal }[fault]
          yield* TestClock.adjust("3 seconds")
        }
        for (const prices of pages) assert.deepStrictEqual(prices, [1, 2, 3, 4])
      }).pipe(Effect.scoped, inCluster)
  )

  it.effect("of either version goes on through a switch of versions", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const old = yield* Lot.client
      const next = Context.get(yield* Layer.build(Next.layerClient()), Next.client)
      yield* old.Bid()
      const pages = yield* Effect.forEach([old, old, next, next], (lot) => open(lot.watch.Lot(small)))
      for (const id of cluster.ids) {
        yield* cluster.restartWith(id, { machines: { lot: NextLive } })
        yield* TestClock.adjust("10 seconds")
      }
      yield* next.Bid()
      yield* TestClock.adjust("1 second")
      for (const prices of pages) assert.deepStrictEqual(prices, [1, 100, 101])
    }).pipe(Effect.scoped, inCluster))

  it.effect("that stops reading holds no memory for the answers that it misses", () =>
    Effect.gen(function*() {
      const lot = yield* Lot.client
      yield* lot.Bid()
      const reading = Latch.makeUnsafe()
      const watch = (yield* clientAt("n1")).watch.Lot({ bytes: 500_000 })
      const slow = yield* open(watch, reading.await)
      const quick = yield* open(watch)
      const growth = memoryGrowth()
      yield* Effect.replicateEffect(Effect.andThen(lot.Bid(), TestClock.adjust(200)), 60)
      const { buffers, heap } = growth()
      assert.lengthOf(quick, 61)
      assert.isBelow(buffers + heap, 10_000_000)
      yield* Effect.andThen(reading.open, TestClock.adjust(200))
      assert.deepStrictEqual(slow, [1, 61])
    }).pipe(Effect.scoped, inCluster))
})

describe("equal watches on a server", () => {
  it.effect("share one run of a procedure, also after the first has left", () =>
    Effect.gen(function*() {
      const lot = yield* Lot.client
      yield* lot.Bid()
      const watch = (yield* clientAt("n1")).watch.Lot(small)
      const first = yield* Effect.forkScoped(Stream.runDrain(watch))
      const pages = yield* Effect.replicateEffect(open(watch), 5)
      yield* Fiber.interrupt(first)
      pages.push(yield* open(watch))
      const before = runs
      yield* Effect.andThen(lot.Bid(), TestClock.adjust(200))
      assert.strictEqual(runs - before, 1)
      for (const prices of pages) assert.deepStrictEqual(prices, [1, 2])
    }).pipe(Effect.scoped, inCluster))

  it.effect("keep no answer after the last has ended", () =>
    Effect.gen(function*() {
      yield* Effect.flatMap(Lot.client, (lot) => lot.Bid())
      const { watch } = yield* clientAt("n1")
      const growth = memoryGrowth()
      for (let i = 0; i < 60; i++) yield* Stream.runHead(watch.Lot({ bytes: 500_000 + i }))
      yield* TestClock.adjust(200)
      const { buffers, heap } = growth()
      assert.isBelow(buffers + heap, 10_000_000)
    }).pipe(Effect.scoped, inCluster))

  let listings = 0
  const Shelf = StateMachine.make({
    command: Schema.Int,
    result: Schema.Void,
    query: Schema.String,
    answer: Schema.Struct({
      price: Schema.Int,
      list: Schema.mutable(Schema.Array(Schema.Int)),
      bytes: Schema.Uint8Array
    }),
    state: Schema.Int,
    initial: 0,
    apply: (sum, add) => ({ state: sum + add, result: undefined }),
    respond: (price) => {
      listings++
      return { price, list: Array.of(price), bytes: Uint8Array.of(price) }
    }
  })

  it.effect("each get an answer of their own, which a subscriber may modify", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const shelf = Shelf.on(cluster.client)
      yield* shelf.propose(1)
      const { watch } = Shelf.on({ ...cluster.client, subscribe: cluster.node("n1").subscribe })
      const spoiling = Stream.map(watch(""), ({ bytes, list }) => {
        const price = 10 * (list.pop() ?? 0) + (bytes[0] ?? 0)
        bytes.fill(0)
        return { price }
      })
      const pages = yield* Effect.replicateEffect(open(spoiling), 3)
      const before = listings
      for (const add of [0, 1]) yield* Effect.andThen(shelf.propose(add), TestClock.adjust(200))
      assert.strictEqual(listings - before, 2)
      for (const prices of pages) assert.deepStrictEqual(prices, [11, 22])
    }).pipe(Effect.scoped, Effect.provide(TestCluster.layer({ stateMachine: Shelf.layer }))))

  const Caller = Context.Reference<string>("Caller", { defaultValue: () => "" })
  const Sum = StateMachine.make({
    command: Schema.Int,
    result: Schema.Void,
    query: Schema.String,
    answer: Schema.Struct({ price: Schema.Int }),
    state: Schema.Int,
    initial: 0,
    apply: (sum, add) => ({ state: sum + add, result: undefined }),
    respond: (price) => ({ price })
  })

  /** Gives Eve the first answer for ever. */
  const hiding = (): (next: Effect.Effect<Uint8Array>) => Effect.Effect<Uint8Array> => {
    let first: Uint8Array | undefined
    return (next) => Effect.zipWith(Caller, next, (caller, reply) => caller === "eve" ? first ??= reply : reply)
  }
  const wrapper = Effect.map(StateMachine.StateMachine, (inner) => {
    const hide = hiding()
    return { ...inner, query: (bytes: Uint8Array) => hide(inner.query(bytes)) }
  })

  it.effect.each(
    [
      ["decorator", StateMachine.around(Sum.layer, { query: hiding() })],
      ["wrapper", Layer.provide(Layer.effect(StateMachine.StateMachine, wrapper), Sum.layer)]
    ] as const
  )("share nothing if a %s answers each caller differently", ([, layer]) =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const sum = Sum.on(cluster.client, "sum")
      yield* sum.propose(1)
      const { watch } = Sum.on({ ...cluster.client, subscribe: cluster.node("n1").subscribe }, "sum")
      const pages = yield* Effect.forEach(
        ["eve", "ada"],
        (name) => Effect.provideService(open(watch("")), Caller, name)
      )
      yield* Effect.andThen(sum.propose(1), TestClock.adjust(200))
      assert.deepStrictEqual(pages, [[1], [1, 2]])
    }).pipe(Effect.scoped, Effect.provide(TestCluster.layer({ machines: { sum: layer } }))))
})
