import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueProtocol from "../../../../src/layers/KeyValueProtocol.ts"
import * as KeyValueStore from "../../../../src/layers/KeyValueStore.ts"
import { visibleStatus } from "../../../../src/services/client/VisibleStatus.ts"
import type { CommandContext } from "../../../../src/services/named-machines/PlainContext.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import { type Heap, HeapSource } from "../../../../src/services/node/memory/Heap.ts"
import { CurrentTeam } from "../../../../src/services/scheduling/Teams.ts"
import { requestTo, StateMachine } from "../../../../src/services/StateMachine.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { leaderOf, others, settled } from "../../cluster.ts"
import { bytes, journal } from "../../journal.ts"

/** Leaves 1 MB for the states. */
class FakeHeap implements Heap {
  bytesMax = 3_750_000
  used = 3_700_000
  live = 0
  #collected: number | undefined
  readonly usedBytes = () => this.used
  readonly collect = () => void (this.#collected = this.live)
  readonly takeCollected = () => {
    const collected = this.#collected
    this.#collected = undefined
    return collected
  }
}

/** Adds a text of the given length. 0 deletes all. */
const texts: PlainMachine.PlainMachine<{ all: Array<string> }, number> = {
  initial: { all: [] },
  apply(state, length) {
    state.all = length === 0 ? [] : [...state.all, "x".repeat(length)]
  },
  shrinks: (length) => length === 0
}

const setup = Effect.fnUntraced(
  function*(stateMachine = KeyValueStore.layerWithMachines({ orders: texts, small: texts })) {
    const heaps = new Map(["n1", "n2", "n3"].map((id) => [id, new FakeHeap()]))
    const heapOf = (id: string) => heaps.get(id) ?? assert.fail(id)
    const cluster = yield* Effect.provideService(
      settled({ stateMachine }),
      HeapSource,
      (id) => Effect.succeed(heapOf(id))
    )
    const leader = yield* leaderOf(cluster)
    const node = cluster.node(leader)
    const add = (length: number, name = "orders") => PlainMachine.on(node, name).propose(length)
    const limit = Effect.map(node.status, ({ limits }) => limits?.find(({ name }) => name === "state-memory-bytes"))
    return { add, cluster, heapOf, leader, limit, node }
  }
)

/** Returns the number of accepted commands, and the message of the refusal. */
const fill = Effect.fnUntraced(function*<E extends Error>(send: (count: number) => Effect.Effect<unknown, E>) {
  for (let count = 0; count < 30; count++) {
    yield* TestClock.adjust(300)
    const result = yield* whileTimePasses(Effect.result(send(count)))
    if (result._tag === "Success") continue
    assert.deepInclude<unknown>(result.failure, { _tag: "DiskFull", isStoreFull: true, outcome: "not-applied" })
    return { count, message: result.failure.message }
  }
  return assert.fail("no refusal")
})

it.effect("a full machine is named and refused until it shrinks, whatever garbage the heap has", () =>
  Effect.gen(function*() {
    const { add, limit, node } = yield* setup()
    const { count, message } = yield* fill(() => add(200_000))
    assert.strictEqual(count, 5)
    assert.match(message, /In use: 97[\d.]+ KiB for machine:orders/)
    assert.deepInclude(yield* limit, { max: 1_000_000, isReached: true })
    const ofTeam = yield* Effect.flip(Effect.provideService(add(1), CurrentTeam, "shop"))
    assert.notInclude(ofTeam.message, "orders")
    assert.notInclude(JSON.stringify(visibleStatus(yield* node.status, { name: "shop", rights: [] }).limits), "orders")
    yield* whileTimePasses(add(10, "small"))
    yield* whileTimePasses(add(0))
    yield* TestClock.adjust(300)
    assert.notProperty(yield* limit, "isReached")
    assert.strictEqual((yield* fill(() => add(200_000))).count, 5)
  }))

it.effect("the follower with the smallest heap sets the limit, also while it is down", () =>
  Effect.gen(function*() {
    const { add, cluster, heapOf, leader } = yield* setup()
    const [follower = ""] = others(cluster, leader)
    heapOf(follower).bytesMax /= 2
    yield* TestClock.adjust(500)
    yield* cluster.crash(follower)
    const { count, message } = yield* fill(() => add(200_000))
    assert.strictEqual(count, 3)
    assert.include(message, `set by the heap of ${follower}`)
  }))

it.effect("a program that fills the heap leaves room for a small state, and more once it frees it", () =>
  Effect.gen(function*() {
    const { add, heapOf, leader } = yield* setup()
    const heap = heapOf(leader)
    heap.live = 3_500_000
    heap.collect()
    assert.strictEqual((yield* fill(() => add(100_000))).count, 3)
    heap.live = 300_000
    yield* TestClock.adjust("6 seconds")
    assert.strictEqual((yield* fill(() => add(100_000))).count, 7)
  }))

it.effect("the program's own memory counts even if V8 has collected nothing since the start", () =>
  Effect.gen(function*() {
    const { add, heapOf, leader } = yield* setup()
    heapOf(leader).live = 3_500_000
    assert.strictEqual((yield* fill(() => add(100_000))).count, 3)
  }))

it.effect("keys that fill the heap are refused before locks", () =>
  Effect.gen(function*() {
    const { heapOf, leader, node } = yield* setup(KeyValueStore.layer)
    heapOf(leader).bytesMax = 37_500
    const put = (key: string) => KeyValueProtocol.wire.on(node).propose({ _tag: "Put", key, value: bytes("v") })
    const { count, message } = yield* fill((i) => put(`${i}`.padEnd(1000)))
    assert.strictEqual(count, 9)
    assert.include(message, "for store (mostly plain keys)")
    yield* whileTimePasses(put("_titan/locks/report/1"))
  }))

it.effect.each(["alone", "beside the store"])(
  "a hand-written machine %s is weighed by its snapshots",
  (place) =>
    Effect.gen(function*() {
      const isAlone = place === "alone"
      const { node } = yield* setup(isAlone ? journal() : KeyValueStore.layerWithMachines({ lines: journal() }))
      const line = bytes("x".repeat(100_000))
      assert.strictEqual((yield* fill(() => node.propose(isAlone ? line : requestTo("lines", line)))).count, 5)
    })
)

it.effect("isFullFor of a plain object sees the state, can't change it, and may throw", () =>
  Effect.gen(function*() {
    const orders: typeof texts = {
      ...texts,
      isFullFor: (length, { all }) => length === 0 ? assert.fail("a bug") : all.push("") > 2
    }
    const { add } = yield* setup(KeyValueStore.layerWithMachines({ orders }))
    assert.strictEqual((yield* fill(() => add(1))).count, 2)
    yield* whileTimePasses(add(0))
    assert.include(PlainMachine.problem({ ...texts, shrinks: true }), "shrinks must be a function")
  }))

/** A hand-written machine that grows by each command. A command of one byte empties it. */
const pile = (members: (size: () => number) => object = () => ({})) =>
  Layer.sync(StateMachine, () => {
    let size = 0
    return StateMachine.of({
      apply: (commands) =>
        Effect.sync(() =>
          commands.map(({ command: { length } }) => {
            size = length === 1 ? 0 : size + length
            return bytes("ok")
          })
        ),
      query: Effect.succeed,
      snapshot: Effect.sync(() => Stream.succeed(new Uint8Array(size))),
      restore: (content) => Effect.map(Stream.mkUint8Array(content), ({ length }) => void (size = length)),
      shrinks: ({ length }) => length === 1,
      ...members(() => size)
    })
  })

const ofLength = (length: number) => bytes("x".repeat(length))

it.effect("a hand-written machine may have its own member named memory", () =>
  Effect.gen(function*() {
    const { node } = yield* setup(pile(() => ({ memory: new Map() })))
    assert.strictEqual((yield* fill(() => node.propose(ofLength(100_000)))).count, 5)
  }))

it.effect("a new leader doesn't refuse by a snapshot from before the state shrank", () =>
  Effect.gen(function*() {
    const { cluster, leader, node } = yield* setup(pile())
    const [next = ""] = others(cluster, leader)
    yield* fill(() => node.propose(ofLength(100_000)))
    yield* whileTimePasses(cluster.node(next).takeSnapshot)
    yield* whileTimePasses(node.propose(ofLength(1)))
    yield* whileTimePasses(node.transferLeadership(next))
    assert.strictEqual((yield* fill(() => cluster.node(next).propose(ofLength(100_000)))).count, 5)
  }))

it.effect("garbage doesn't bring back the refusals of a hand-written machine that has shrunk", () =>
  Effect.gen(function*() {
    const { heapOf, leader, node } = yield* setup(pile())
    yield* fill(() => node.propose(ofLength(100_000)))
    heapOf(leader).used = 800_000
    yield* whileTimePasses(node.propose(ofLength(1)))
    yield* TestClock.adjust(300)
    heapOf(leader).used = 3_700_000
    assert.strictEqual((yield* fill(() => node.propose(ofLength(100_000)))).count, 5)
  }))

it.effect("a new leader accepts little growth until it has weighed the state", () =>
  Effect.gen(function*() {
    const { node } = yield* setup(pile(() => ({ stateInHeap: { bytes: () => 0, weigh: Effect.never } })))
    const send = whileTimePasses(node.propose(ofLength(40_000)))
    yield* send
    assert.strictEqual((yield* Effect.flip(send))._tag, "Overloaded")
  }))

it.effect("a new leader doesn't blame its first command for the growth under the previous one", () =>
  Effect.gen(function*() {
    const { cluster, leader, node } = yield* setup(pile((size) => {
      let weighed = 0
      const weigh = Effect.delay(Effect.sync(() => void (weighed = size())), 100)
      return { stateInHeap: { bytes: () => weighed, weigh } }
    }))
    const [next = ""] = others(cluster, leader)
    yield* TestClock.adjust(1000)
    yield* whileTimePasses(node.propose(ofLength(300_000)))
    yield* whileTimePasses(node.transferLeadership(next))
    const send = whileTimePasses(cluster.node(next).propose(ofLength(10)))
    yield* send
    yield* TestClock.adjust(500)
    yield* Effect.replicateEffect(send, 20)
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
    const { add, limit, node } = yield* setup(KeyValueStore.layerWithMachines({ orders }))
    const wait = Effect.replicateEffect(TestClock.adjust(50), 60)
    const fired = Effect.andThen(wait, whileTimePasses(PlainMachine.on(node, "orders").read(null)))
    yield* whileTimePasses(add(200_000))
    assert.strictEqual(yield* fired, 7)
    assert.deepInclude(yield* limit, { isReached: true })
    assert.lengthOf(lines.filter((line) => /timers .* wait.*machine:orders/.test(line)), 1)
    if (by === "client") yield* whileTimePasses(add(0))
    assert.strictEqual(yield* fired, 15)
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

it.effect("the advice for a machine without shrinks is to add it", () =>
  Effect.gen(function*() {
    const { node } = yield* setup(journal())
    const { message } = yield* fill(() => node.propose(ofLength(100_000)))
    assert.include(message, "has the option shrinks")
    assert.notMatch(message, /delete keys|send commands/)
  }))

it.effect("a follower near its limit forces a collection only after a refusal", () =>
  Effect.gen(function*() {
    const { add, cluster, heapOf, leader, limit } = yield* setup()
    const heap = heapOf(others(cluster, leader)[0] ?? "")
    heap.live = 3_500_000
    heap.collect()
    yield* whileTimePasses(add(225_000))
    yield* TestClock.adjust(500)
    heap.live = 0
    yield* TestClock.adjust("6 seconds")
    assert.deepInclude(yield* limit, { max: 234_375 })
    yield* Effect.flip(PlainMachine.on(cluster.node(leader), "orders").propose("x".repeat(20_000)))
    yield* TestClock.adjust("6 seconds")
    assert.deepInclude(yield* limit, { max: 1_000_000 })
  }))
