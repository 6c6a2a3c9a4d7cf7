import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueProtocol from "../../../../src/features/KeyValueProtocol.ts"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { LocalStore } from "../../../../src/layers/kv/store/LocalStore.ts"
import { unknown } from "../../../../src/layers/kv/store/memory/ValueMemory.ts"
import { fairness } from "../../../../src/layers/teams/GuardedNode.ts"
import { visibleStatus } from "../../../../src/layers/teams/VisibleStatus.ts"
import { failuresTolerated } from "../../../../src/server/metrics/FailuresTolerated.ts"
import type { CommandContext } from "../../../../src/services/named-machines/PlainContext.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import { CurrentOrigin } from "../../../../src/services/node/Fairness.ts"
import { HeapSource } from "../../../../src/services/node/memory/Heap.ts"
import { MemoryKeeper } from "../../../../src/services/node/memory/MemoryKeeper.ts"
import { reducer, requestTo } from "../../../../src/services/StateMachine.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { leaderOf, others, settled } from "../../cluster.ts"
import { bytes, journal } from "../../journal.ts"
import { FakeHeap } from "./fakeHeap.ts"

/** Adds a text of the given length. 0 deletes all. */
const texts: PlainMachine.PlainMachine<{ all: Array<string> }, number> = {
  initial: { all: [] },
  apply(state, length) {
    state.all = length === 0 ? [] : [...state.all, "x".repeat(length)]
  },
  shrinks: (length) => length === 0
}

const setup = Effect.fnUntraced(
  function*(
    stateMachine = KeyValueStore.layerWithMachines({ orders: texts, small: texts }),
    options = {},
    heapBytes?: number
  ) {
    const heaps = new Map(["n1", "n2", "n3"].map((id) => [id, new FakeHeap(heapBytes)]))
    const heapOf = (id: string) => heaps.get(id) ?? assert.fail(id)
    const cluster = yield* Effect.provideService(
      settled({ stateMachine, ...options }),
      HeapSource,
      (id) => Effect.succeed(heapOf(id))
    )
    const leader = yield* leaderOf(cluster)
    const node = cluster.node(leader)
    const add = (length: number, name = "orders") => PlainMachine.on(node, name).propose(length)
    const limit = Effect.map(node.status, ({ limits }) => limits?.find(({ name }) => name === "state-memory-bytes"))
    /** Lets the servers take a snapshot, and then find these live bytes. */
    const collect = Effect.fnUntraced(function*(live: number, ids = cluster.ids, outside = 0) {
      for (const id of ids) yield* whileTimePasses(cluster.node(id).takeSnapshot)
      for (const id of ids) heapOf(id).collect(live, outside)
      yield* TestClock.adjust(300)
    })
    return { add, cluster, collect, heapOf, leader, limit, node }
  }
)

/** Returns the message of the refusal. */
const refusal = <E extends Error>(command: Effect.Effect<unknown, E>) =>
  Effect.map(whileTimePasses(Effect.flip(command)), (error) => {
    assert.deepInclude<unknown>(error, { _tag: "DiskFull", isStoreFull: true, outcome: "not-applied" })
    return error.message
  })

it.effect("a machine in a full heap is named, and refused until it shrinks, even without a collection", () =>
  Effect.gen(function*() {
    const { add, collect, limit, node } = yield* setup()
    yield* whileTimePasses(add(10_000))
    yield* collect(740_000)
    yield* whileTimePasses(add(1))
    yield* collect(760_000)
    assert.match(yield* refusal(add(1)), /heap of n.*In use: [\d.]+ KiB for machine:orders/)
    assert.deepInclude(yield* limit, { max: 750_000, isReached: true })
    assert.notInclude(
      yield* refusal(Effect.provideService(add(1), CurrentOrigin, { name: "shop", fairness })),
      "orders"
    )
    assert.notInclude(JSON.stringify(visibleStatus(yield* node.status, { name: "shop", rights: [] }).limits), "orders")
    yield* whileTimePasses(add(0))
    yield* TestClock.adjust(1000)
    assert.notProperty(yield* limit, "isReached")
    yield* whileTimePasses(add(10_000))
  }))

it.effect("the status says what share of the free heap a conversion would need", () =>
  Effect.gen(function*() {
    const { add, collect, limit, node } = yield* setup()
    yield* whileTimePasses(add(200_000))
    yield* whileTimePasses(node.takeSnapshot)
    yield* collect(600_000)
    assert.closeTo((yield* limit)?.parts?.[0]?.conversionPercent ?? 0, 50, 1)
  }))

it.effect.each([true, false])(
  "room for a snapshot depends on the state's objects alone; alone: %s",
  (isAlone) =>
    Effect.gen(function*() {
      const rows = reducer({
        command: Schema.Array(Schema.String),
        state: Schema.Array(Schema.String),
        initial: [],
        apply: (_, all) => all
      })
      const { collect, node } = yield* setup(isAlone ? rows.layer : KeyValueStore.layerWithMachines({ rows }))
      const { propose } = isAlone ? rows.on(node) : rows.on(node, "rows")
      yield* Effect.andThen(whileTimePasses(propose(["x".repeat(100_000)])), collect(700_000))
      yield* Effect.andThen(whileTimePasses(propose(Array(5000).fill(""))), collect(700_000))
      assert.include(yield* refusal(propose([])), "for machine")
    })
)

it.effect("a cache in half of the heap causes no snapshots", () =>
  Effect.gen(function*() {
    const { add, collect, heapOf, leader, node } = yield* setup()
    yield* Effect.all([collect(550_000), whileTimePasses(add(1)), TestClock.adjust(1000)])
    const { snapshot } = yield* node.status
    for (const share of [0.52, 0.6, 0.52, 0.6]) {
      heapOf(leader).usedShare = share + 0.1
      heapOf(leader).collect(share * 1e6)
      yield* Effect.andThen(whileTimePasses(add(1)), TestClock.adjust(300))
    }
    assert.deepInclude(yield* node.status, { snapshot })
  }))

it.effect("a comparison that runs short of memory is in the status, and is repeated after a minute", () =>
  Effect.gen(function*() {
    const { add, cluster, heapOf, limit } = yield* setup()
    const stoppedAfter = Effect.fnUntraced(function*(ms: number, isExhausted: boolean) {
      for (const id of cluster.ids) heapOf(id).isExhausted = isExhausted
      yield* TestClock.adjust(ms)
      return (yield* limit)?.stopped
    })
    yield* whileTimePasses(add(1))
    assert.deepStrictEqual(yield* stoppedAfter(12_000, true), ["the comparison of states"])
    assert.isDefined(yield* stoppedAfter(30_000, false))
    assert.isUndefined(yield* stoppedAfter(30_000, false))
  }))

it.effect("a small machine gets half of the reserve", () =>
  Effect.gen(function*() {
    const { add, collect } = yield* setup(undefined, {}, 10_000_000)
    yield* whileTimePasses(add(10_000))
    yield* collect(8_000_000)
    yield* refusal(add(1))
    yield* whileTimePasses(add(10, "small"))
    yield* collect(8_300_000)
    yield* refusal(add(10, "small"))
  }))

it.effect.each(["full", "healthy"])(
  "a full follower has no veto; then the %s one dies",
  (victim) =>
    Effect.gen(function*() {
      const { add, cluster, collect, leader, node } = yield* setup()
      const [full = "", healthy = ""] = others(cluster, leader)
      yield* collect(950_000, [full])
      yield* whileTimePasses(add(1))
      const status = yield* node.status
      assert.deepStrictEqual([status.withoutMemory, failuresTolerated({ status })], [[full], 0])
      yield* Effect.andThen(cluster.crash(victim === "full" ? full : healthy), TestClock.adjust(3000))
      if (victim === "full") yield* whileTimePasses(add(1))
      else assert.include(yield* refusal(add(1)), `heap of ${full}`)
    })
)

it.effect("a full leader hands over", () =>
  Effect.gen(function*() {
    const { cluster, collect, leader } = yield* setup()
    yield* Effect.andThen(collect(800_000, [leader]), TestClock.adjust(4000))
    assert.notStrictEqual(yield* leaderOf(cluster), leader)
  }))

it.effect("full servers keep their leader, and give V8 a reason to collect", () =>
  Effect.gen(function*() {
    const { cluster, collect, heapOf, leader } = yield* setup()
    const [roomy = ""] = others(cluster, leader)
    Object.assign(heapOf(roomy), { usedShare: 0.7, littered: 0 })
    yield* collect(800_000, others(cluster, roomy))
    heapOf(leader).littered = 0
    yield* TestClock.adjust(11_000)
    assert.deepStrictEqual(
      [yield* leaderOf(cluster), heapOf(leader).littered > 0, heapOf(roomy).littered],
      [leader, true, 0]
    )
  }))

it.effect("a read that has begun keeps the keys of a dropped store", () =>
  Effect.sync(() => {
    const store = new LocalStore(0)
    const { state } = store
    state.keys.set("a", unknown)
    store.dropKeys()
    assert.deepStrictEqual([state.keys.size, store.state.keys.size], [1, 0])
  }))

it("a dropped store has no history that keeps its keys and values in memory, and its positions go on", () => {
  const store = new LocalStore(1000)
  store.state.history.append(7, "a", undefined, unknown)
  store.state.revision = 7
  store.publish()
  assert.strictEqual(store.changes.at(0)?.key, "a")
  store.dropKeys()
  assert.isUndefined(store.changes.at(0))
  assert.deepStrictEqual(store.changes.readable, { firstPosition: 1, lostRevision: 7 })
})

it.effect("bytes outside of the heap count only for the container", () =>
  Effect.gen(function*() {
    const { add, cluster, collect } = yield* setup()
    yield* whileTimePasses(add(900_000))
    yield* collect(0, cluster.ids, 2_000_000)
    yield* whileTimePasses(add(1))
    yield* collect(0, cluster.ids, 3_100_000)
    assert.match(yield* refusal(add(1)), /container of .* more memory/)
  }))

it.effect("a state that would grow at a restart counts as its snapshot", () =>
  Effect.gen(function*() {
    const { add, collect } = yield* setup()
    yield* Effect.andThen(whileTimePasses(add(900_000)), collect(1000))
    assert.include(yield* refusal(add(1)), "machine:orders")
  }))

it.effect("ignoreMemory turns the refusals off", () =>
  Effect.gen(function*() {
    const { add, collect } = yield* setup(undefined, { ignoreMemory: true })
    yield* collect(950_000)
    assert.isTrue(yield* whileTimePasses(Effect.isSuccess(add(1))))
  }))

it.effect("keys that fill the heap are refused before locks", () =>
  Effect.gen(function*() {
    const { collect, node } = yield* setup(KeyValueStore.layer)
    const put = (key: string, size = 1) =>
      KeyValueProtocol.wire.on(node).propose({ _tag: "Put", key, value: new Uint8Array(size) })
    yield* Effect.andThen(whileTimePasses(put("a", 70_000)), collect(800_000))
    yield* collect(800_000)
    assert.include(yield* refusal(put("b")), "for store (mostly plain keys)")
    yield* whileTimePasses(put("_titan/locks/report/1"))
  }))

it.effect("coordination keeps its share if a late measurement finds the reserve used up", () =>
  Effect.gen(function*() {
    const { collect, node } = yield* setup(KeyValueStore.layer, {}, 64_000_000)
    const lock = (name: string) =>
      KeyValueProtocol.wire.on(node).propose({ _tag: "Put", key: `_titan/locks/${name}/1`, value: new Uint8Array(4e5) })
    yield* Effect.andThen(whileTimePasses(lock("a")), collect(60_000_000))
    yield* whileTimePasses(lock("b"))
    yield* refusal(lock("c"))
  }))

it.effect("a state is dropped only after hashing has released it", () =>
  Effect.gen(function*() {
    let isHashing = true
    const done: Array<string> = []
    const keeper = new MemoryKeeper({
      machine: {
        nodeHooks: { stateInHeap: { bytes: () => 900_000, copyBytes: () => 0, drop: () => done.push("drop") } }
      },
      options: {},
      compactor: { released: Effect.void },
      copyWork: { isRunning: () => isHashing },
      subscriptions: { pausedFor: (work: unknown) => work }
    } as never, new FakeHeap())
    yield* Effect.forkChild(keeper.withRoom(Effect.sync(() => done.push("read"))))
    yield* TestClock.adjust(1000)
    assert.isEmpty(done)
    isHashing = false
    yield* TestClock.adjust(100)
    assert.deepStrictEqual(done, ["drop", "read"])
  }))

it.effect.each([true, false])(
  "a hand-written machine needs room for two copies; alone: %s",
  (isAlone) =>
    Effect.gen(function*() {
      const { collect, node } = yield* setup(
        isAlone ? journal() : KeyValueStore.layerWithMachines({ lines: journal() })
      )
      const line = bytes("x".repeat(100_000))
      const add = node.propose(isAlone ? line : requestTo("lines", line))
      for (const live of [500_000, 400_000]) yield* Effect.andThen(whileTimePasses(add), collect(live))
      yield* collect(400_000)
      assert.include(yield* refusal(add), "has the option shrinks")
    })
)

it.effect("a follower ends its subscriptions before it drops its state for a snapshot", () =>
  Effect.gen(function*() {
    const orders = { ...texts, query: ({ all }: { all: Array<string> }) => all.length }
    const { add, cluster, collect, leader } = yield* setup(KeyValueStore.layerWithMachines({ orders }), {
      settings: { logTailEntriesMax: 0 }
    })
    const [id = ""] = others(cluster, leader)
    yield* whileTimePasses(add(1000))
    yield* collect(0)
    const follower = PlainMachine.on(cluster.node(id), "orders")
    const seen = yield* Effect.forkChild(
      Stream.runCollect(Stream.takeUntil(follower.watch(null), (count) => count === 2))
    )
    yield* Effect.all([
      TestClock.adjust(100),
      cluster.isolate(id),
      whileTimePasses(add(1)),
      collect(0, [leader]),
      cluster.heal
    ])
    assert.deepStrictEqual(yield* whileTimePasses(Fiber.join(seen)), [1, 2])
  }))

it.effect("a follower reads a received snapshot only after its own one has released the old state", () =>
  Effect.gen(function*() {
    const disk = Latch.makeUnsafe()
    let slow = ""
    const storage = (id: string, memory: Layer.Layer<Storage>) =>
      Layer.effect(Storage)(Effect.map(Storage, (plain): Storage["Service"] => ({
        ...plain,
        saveSnapshot: (of, content) =>
          Effect.tap(plain.saveSnapshot(of, content), id === slow ? disk.await : Effect.void)
      }))).pipe(Layer.provide(memory))
    const { add, cluster, collect, leader } = yield* setup(undefined, { settings: { logTailEntriesMax: 0 }, storage })
    yield* Effect.all([whileTimePasses(add(1000)), collect(0), TestClock.adjust(1000)])
    slow = others(cluster, leader)[0] ?? ""
    const applied = Effect.map(cluster.node(slow).status, ({ lastApplied }) => lastApplied)
    yield* Effect.all([whileTimePasses(add(1)), TestClock.adjust(300)])
    yield* Effect.forkChild(cluster.node(slow).takeSnapshot)
    const before = yield* applied
    yield* Effect.all([cluster.isolate(slow), whileTimePasses(add(1)), collect(0, [leader]), cluster.heal])
    yield* TestClock.adjust(3000)
    assert.strictEqual(yield* applied, before)
    yield* Effect.andThen(disk.open, TestClock.adjust(1000))
    assert.isAbove(yield* applied, before)
  }))

it.effect("isFullFor of a plain object sees the state, can't change it, and may throw", () =>
  Effect.gen(function*() {
    const orders: typeof texts = {
      ...texts,
      isFullFor: (length, { all }) => length === 0 ? assert.fail("a bug") : all.push("") > 2
    }
    const { add } = yield* setup(KeyValueStore.layerWithMachines({ orders }))
    yield* Effect.replicateEffect(whileTimePasses(add(1)), 2)
    yield* refusal(add(1))
    yield* whileTimePasses(add(0))
    assert.include(PlainMachine.problem({ ...texts, shrinks: true }), "shrinks must be a function")
  }))

const loggingTo = (lines: Array<string>) =>
  Effect.provide(Logger.layer([Logger.map(Logger.formatLogFmt, (line) => lines.push(line))]))

it.effect.each(["client", "timer"])("a growing timer waits until a %s shrinks the state", (by) => {
  const lines: Array<string> = []
  const orders: PlainMachine.PlainMachine<
    { all: Array<string>; fired: number },
    number,
    void,
    null,
    number,
    CommandContext
  > = {
    initial: { all: [], fired: 0 },
    usesTime: true,
    apply(state, length, at) {
      state.all = length === 0 ? [] : [...state.all, "x".repeat(length)]
      if (length === 0) return
      if (state.fired++ === 0 && by === "timer") at.setTimer("clear", at.timeMs + 4000, 0)
      at.setTimer("grow", at.timeMs + 100, length)
    },
    query: ({ fired }) => fired,
    shrinks: (length) => length === 0
  }
  return Effect.gen(function*() {
    const { add, collect, node } = yield* setup(KeyValueStore.layerWithMachines({ orders }))
    const wait = Effect.replicateEffect(TestClock.adjust(50), 30)
    const fired = Effect.map(Effect.andThen(wait, whileTimePasses(PlainMachine.on(node, "orders").read(null))), Number)
    yield* Effect.andThen(whileTimePasses(add(2000)), wait)
    yield* collect(900_000)
    const before = yield* fired
    assert.isBelow(before, 20)
    assert.lengthOf(lines.filter((line) => /timers .* wait.*machine:orders/.test(line)), 1)
    if (by === "client") yield* whileTimePasses(add(0))
    assert.isAbove(yield* fired, before)
  }).pipe(loggingTo(lines))
})

it.effect("shrinks can't be async, and a rejected promise is logged once", () => {
  const lines: Array<string> = []
  return Effect.gen(function*() {
    assert.include(PlainMachine.problem({ ...texts, shrinks: async () => true }), "cannot be async")
    const orders = { ...texts, isFullFor: () => Promise.reject(new Error("a bug")) as never }
    const { add } = yield* setup(KeyValueStore.layerWithMachines({ orders }))
    yield* Effect.replicateEffect(whileTimePasses(add(1)), 3)
    assert.lengthOf(lines.filter((line) => line.includes("isFullFor of a state machine has failed")), 1)
  }).pipe(loggingTo(lines))
})
