import { assert, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Tracer from "effect/Tracer"
import * as KeyValueProtocol from "../../../../src/features/KeyValueProtocol.ts"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { fairness } from "../../../../src/layers/teams/GuardedNode.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import { CurrentOrigin } from "../../../../src/services/node/Fairness.ts"
import { HeapSource } from "../../../../src/services/node/memory/Heap.ts"
import { HeldBursts } from "../../../../src/services/node/requests/HeldBursts.ts"
import { PendingRequests } from "../../../../src/services/node/waiting/PendingRequests.ts"
import { Tracing } from "../../../../src/services/observation/ServerSpans.ts"
import type * as RaftNode from "../../../../src/services/RaftNode.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { leaderOf, others, settled } from "../../cluster.ts"
import { FakeHeap } from "../memory/fakeHeap.ts"

const MiB = 1 << 20

/** 7/8 of this heap count as free, and half of that holds 28 commands of 1 MiB. */
const heapBytes = 64 * MiB
const firstStep = 28

/** The leader logs its time before a batch of commands. */
const timeEntries = 1

const setup = Effect.fnUntraced(function*(options: object = {}) {
  const heap = new FakeHeap(heapBytes)
  heap.usedShare = 0
  const seen = new Set<number>()
  const orders: PlainMachine.PlainMachine<{ count: number }, number> = {
    initial: { count: 0 },
    apply(state, bytes) {
      // All servers share the fake heap, so only the first that applies a command adds to it.
      if (!seen.has(state.count)) heap.usedShare += bytes / heapBytes
      seen.add(state.count)
      return ++state.count
    }
  }
  const stateMachine = KeyValueStore.layerWithMachines({ orders })
  const cluster = yield* Effect.provideService(
    settled({ stateMachine, ...options }),
    HeapSource,
    () => Effect.succeed(heap)
  )
  const leader = yield* leaderOf(cluster)
  const node = cluster.node(leader)
  const add = (bytes = 0) => PlainMachine.on(node, "orders").propose(bytes)
  yield* whileTimePasses(add())
  const burst = (count: number, bytes = 0) =>
    Effect.forEach(Arr.range(1, count), () => Effect.forkChild(add(bytes), { startImmediately: true }))
  const lastIndex = Effect.map(node.status, ({ lastLogIndex }) => lastLogIndex)
  /** Sends a burst, and returns how many of its commands enter the log before any is applied. */
  const firstStepOf = Effect.fnUntraced(function*(count: number, bytes = 0) {
    const before = yield* lastIndex
    const fibers = yield* burst(count, bytes)
    yield* TestClock.adjust(0)
    const step = (yield* lastIndex) - before - timeEntries
    return { step, exits: yield* whileTimePasses(Fiber.awaitAll(fibers)) }
  })
  return { add, burst, cluster, firstStepOf, heap, lastIndex, leader, node }
})

const outcomesOf = (exits: ReadonlyArray<Exit.Exit<unknown, { readonly _tag: string }>>) =>
  exits.map((exit) => Exit.isSuccess(exit) ? "applied" : Object(exit.cause.reasons[0]).error?._tag)

it.effect("a burst enters the log in steps and in its order, and no caller notices", () =>
  Effect.gen(function*() {
    const { firstStepOf } = yield* setup()
    const { exits, step } = yield* firstStepOf(500)
    assert.strictEqual(step, firstStep)
    assert.deepStrictEqual(exits, Arr.range(2, 501).map(Exit.succeed))
  }))

it.effect("commands that have added little don't raise the limit", () =>
  Effect.gen(function*() {
    const { firstStepOf } = yield* setup()
    yield* firstStepOf(500)
    assert.strictEqual((yield* firstStepOf(100)).step, firstStep)
  }))

it.effect("commands that add much lower the limit before the next measurement", () =>
  Effect.gen(function*() {
    const { burst, lastIndex } = yield* setup({ network: { delayMsMin: 0, delayMsMax: 0 }, size: 1 })
    yield* Fiber.joinAll(yield* burst(40, MiB))
    const before = yield* lastIndex
    yield* Effect.andThen(burst(40), Effect.yieldNow)
    assert.strictEqual((yield* lastIndex) - before, timeEntries + 8)
  }))

it.effect("the limit falls with the free memory, but a full server keeps a few places", () =>
  Effect.gen(function*() {
    const { firstStepOf, heap } = yield* setup()
    const stepAt = Effect.fnUntraced(function*(usedShare: number) {
      heap.usedShare = usedShare
      yield* TestClock.adjust("2 seconds")
      return (yield* firstStepOf(40)).step
    })
    assert.deepStrictEqual([yield* stepAt(0.5), yield* stepAt(0.99), yield* stepAt(0)], [12, 2, firstStep])
  }))

it.effect("a hand-written machine takes a burst in steps too", () =>
  Effect.gen(function*() {
    const heap = new FakeHeap(heapBytes)
    heap.usedShare = 0
    const stateMachine = Layer.succeed(StateMachine.StateMachine, {
      apply: (commands) => Effect.succeed(commands.map(() => new Uint8Array())),
      query: Effect.succeed,
      snapshot: Effect.succeed(Stream.empty),
      restore: Stream.runDrain
    })
    const cluster = yield* Effect.provideService(settled({ stateMachine }), HeapSource, () => Effect.succeed(heap))
    const node = cluster.node(yield* leaderOf(cluster))
    const before = (yield* node.status).lastLogIndex
    const writes = Effect.forEach(Arr.range(1, 50), () => node.propose(Uint8Array.of(1)), { concurrency: "unbounded" })
    const fiber = yield* Effect.forkChild(writes, { startImmediately: true })
    yield* TestClock.adjust(0)
    assert.strictEqual((yield* node.status).lastLogIndex - before, firstStep)
    assert.lengthOf(yield* whileTimePasses(Fiber.join(fiber)), 50)
  }))

it.effect("a burst needs no time to pass", () =>
  Effect.gen(function*() {
    const { burst } = yield* setup({ size: 1 })
    assert.lengthOf(yield* Fiber.joinAll(yield* burst(2000)), 2000)
  }))

it.effect("the store's commands pass a held burst", () =>
  Effect.gen(function*() {
    const { burst, lastIndex, node } = yield* setup()
    const before = yield* lastIndex
    yield* burst(100)
    const put = KeyValueProtocol.wire.on(node).propose({ _tag: "Put", key: "a", value: new Uint8Array(1) })
    yield* Effect.forkChild(put, { startImmediately: true })
    yield* TestClock.adjust(0)
    assert.strictEqual((yield* lastIndex) - before, timeEntries + firstStep + 1)
  }))

it.effect("a held command whose caller gives up is not applied", () =>
  Effect.gen(function*() {
    const { add, burst } = yield* setup()
    const fibers = yield* burst(100)
    yield* Fiber.interruptAll(fibers.slice(firstStep))
    assert.strictEqual(yield* whileTimePasses(add()), 1 + firstStep + 1)
  }))

it.effect("held commands count towards the limit of waiting requests", () =>
  Effect.gen(function*() {
    const { firstStepOf } = yield* setup({ waitingRequestsMax: 50 })
    const { exits } = yield* firstStepOf(60)
    assert.deepStrictEqual(outcomesOf(exits), [...Arr.replicate("applied", 50), ...Arr.replicate("Overloaded", 10)])
  }))

it.effect("held commands are not applied if the leader loses its majority", () =>
  Effect.gen(function*() {
    const { cluster, firstStepOf, leader } = yield* setup()
    yield* Effect.forEach(others(cluster, leader), (id) => cluster.crash(id))
    const { exits } = yield* firstStepOf(firstStep + 5)
    assert.deepStrictEqual(outcomesOf(exits).slice(firstStep), Arr.replicate("NotLeader", 5))
  }))

it.effect("held commands are refused if the earlier ones take too long", () =>
  Effect.gen(function*() {
    const { cluster, firstStepOf, leader } = yield* setup({ requestTimeoutMs: 50 })
    yield* Effect.forEach(others(cluster, leader), (id) => cluster.crash(id))
    const { exits } = yield* firstStepOf(firstStep + 5)
    assert.deepStrictEqual(outcomesOf(exits).slice(firstStep), Arr.replicate("Overloaded", 5))
  }))

it.effect("held commands fail as not applied when the node stops", () =>
  Effect.gen(function*() {
    const { burst, cluster, leader } = yield* setup()
    const fibers = yield* burst(firstStep + 5)
    yield* cluster.crash(leader)
    assert.deepStrictEqual(outcomesOf(yield* Fiber.awaitAll(fibers.slice(firstStep))), Arr.replicate("Stopped", 5))
  }))

/** Returns the bytes of the command that `add()` proposes. */
const commandOf = Effect.fnUntraced(function*(node: RaftNode.Service) {
  const sent: Array<Uint8Array> = []
  const propose = (bytes: Uint8Array) => {
    sent.push(bytes.slice())
    return node.propose(bytes)
  }
  yield* whileTimePasses(PlainMachine.on({ ...node, propose }, "orders").propose(0))
  return sent[0] ?? assert.fail("no command")
})

it.effect("a batch that exceeds the limit keeps its order and its bytes", () =>
  Effect.gen(function*() {
    const { lastIndex, node } = yield* setup()
    const command = yield* commandOf(node)
    const before = yield* lastIndex
    const batch = yield* Effect.forkChild(node.proposeAll(Arr.replicate({ command, sequenced: undefined }, 50)), {
      startImmediately: true
    })
    command.fill(0)
    yield* TestClock.adjust(0)
    assert.strictEqual((yield* lastIndex) - before, timeEntries + firstStep)
    const answers = yield* Effect.all(yield* whileTimePasses(Fiber.join(batch)))
    const counts = answers.map((answer) => Number(/\d+$/.exec(new TextDecoder().decode(answer))?.[0]))
    assert.deepStrictEqual(counts, Arr.range(3, 52))
  }))

it.effect("a refused retry has an unknown outcome while its first attempt is held", () =>
  Effect.gen(function*() {
    const { burst, node } = yield* setup({ waitingRequestsMax: 50 })
    const command = yield* commandOf(node)
    const sequenced = { session: yield* whileTimePasses(node.openSession), sequence: 1, firstUnanswered: 1 }
    const attempt = node.proposeInSession(command, sequenced)
    yield* burst(49)
    const first = yield* Effect.forkChild(attempt, { startImmediately: true })
    yield* TestClock.adjust(0)
    const exits = [yield* Effect.exit(attempt), yield* whileTimePasses(Fiber.await(first))]
    assert.deepStrictEqual(outcomesOf(exits), ["OutcomeUnknown", "applied"])
  }))

it.effect("a team's burst takes half of the places, shows in the status, and lets others pass", () =>
  Effect.gen(function*() {
    const { add, burst, node } = yield* setup({ waitingRequestsMax: 200 })
    yield* Effect.provideService(burst(300), CurrentOrigin, { name: "a", fairness })
    assert.strictEqual((yield* node.status).limits?.find(({ name }) => name === "waiting-requests")?.used, 100)
    const count = yield* whileTimePasses(Effect.provideService(add(), CurrentOrigin, { name: "b", fairness }))
    assert.isAtMost(Number(count), 1 + firstStep + 2)
  }))

it.effect("a held command is traced by its caller's tracer", () =>
  Effect.gen(function*() {
    const names: Array<string> = []
    const tracer = Tracer.make({
      span(options) {
        names.push(options.name)
        return new Tracer.NativeSpan(options)
      }
    })
    const { burst } = yield* Effect.provideService(setup(), Tracing, true)
    yield* whileTimePasses(Fiber.awaitAll(yield* Effect.withTracer(burst(100), tracer)))
    assert.lengthOf(names.filter((name) => name === "titan.propose"), 100)
  }))

it.effect("held commands wait for a switch of versions", () => {
  const heap = new FakeHeap(heapBytes)
  heap.usedShare = 0
  const first = { initial: { n: 0 }, apply: (state: { n: number }, amount: number) => state.n += amount }
  const second = PlainMachine.upgrade(first, { ...first, version: 2 }, { isKnown: () => true, state: (old) => old })
  const machines = { sum: PlainMachine.make(second) }
  return Effect.gen(function*() {
    const network = { delayMsMin: 1, delayMsMax: 20 }
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, network, machines: { sum: PlainMachine.make(first) } })
    yield* whileTimePasses(PlainMachine.on(cluster.client, "sum", first).propose(1))
    for (const id of ["n1", "n2"]) {
      yield* Effect.andThen(whileTimePasses(cluster.restartWith(id, { machines })), TestClock.adjust("2 seconds"))
    }
    yield* Effect.andThen(cluster.crash("n3"), TestClock.adjust("5 seconds"))
    const node = cluster.node(yield* leaderOf(cluster))
    const running = Effect.map(node.status, ({ machineVersions }) => machineVersions?.[0]?.running)
    yield* whileTimePasses(cluster.restartWith("n3", { machines }))
    assert.strictEqual(yield* running, 1)
    const writer = Effect.repeat(PlainMachine.on(node, "sum", second).propose(1), { times: 60 })
    yield* whileTimePasses(Effect.all(Arr.replicate(writer, 60), { concurrency: "unbounded" }))
    assert.strictEqual(yield* running, 2)
  }).pipe(Effect.provideService(HeapSource, () => Effect.succeed(heap)))
})

/** A command is one byte here. Its tens are its machine: 0 is the store, and 9 uses a session. */
const holding = Effect.fnUntraced(function*(more: object) {
  const parts = {
    fork: yield* FiberSet.makeRuntime(),
    now: () => 0,
    isStopped: () => false,
    state: () => ({ role: { _tag: "Leader" } }),
    requests: new PendingRequests({ timeoutMs: 5000, waitingMax: 10, waitingBytesMax: 10 }),
    upgrades: { holdsCommand: () => false },
    ...more
  }
  const covers = ([byte = 0]: Uint8Array) => byte >= 10
  const limit = { changed: Latch.makeUnsafe(), covers, fits: () => true, admits: () => true }
  const entered: Array<unknown> = []
  const bursts = new HeldBursts(parts as never, limit as never, (commands) => {
    entered.push(...commands.map(({ command }) => command[0]))
    return []
  })
  /** Holds the batches, and returns all commands that have entered the log a little later. */
  return Effect.fnUntraced(function*(...batches: ReadonlyArray<ReadonlyArray<number>>) {
    for (const batch of batches) {
      const commands = batch.map((byte) => ({
        command: Uint8Array.of(byte),
        sequenced: byte >= 90 ? { session: 1, sequence: byte, firstUnanswered: 1 } : undefined
      }))
      bursts.hold(commands, () => assert.fail("answered"), undefined)
    }
    yield* TestClock.adjust(200)
    return entered
  })
})

it.effect("a machine that is switching versions holds up no other machine, and keeps its order", () =>
  Effect.gen(function*() {
    const upgrades = { holdsCommand: ([byte = 0]: Uint8Array): boolean => byte < 20 }
    const hold = yield* holding({ upgrades })
    assert.deepStrictEqual(yield* hold([10, 11, 21, 12], [20]), [20])
    upgrades.holdsCommand = () => false
    assert.deepStrictEqual(yield* hold([13, 14]), [20, 10, 11, 21, 12, 13, 14])
  }))

it.effect("held commands wait while the leader measures its memory", () =>
  Effect.gen(function*() {
    const memory = { admit: () => "Later" }
    const hold = yield* holding({ memory })
    assert.deepStrictEqual(yield* hold([10], [20]), [])
    memory.admit = () => "Fits"
    assert.deepStrictEqual(yield* hold(), [10, 20])
  }))

it.effect("a command of the store doesn't wait for that measurement", () =>
  Effect.gen(function*() {
    const hold = yield* holding({ memory: { admit: () => "Later" } })
    assert.deepStrictEqual(yield* hold([10], [11, 1, 12]), [10, 11, 1])
  }))

it.effect("a command in a session doesn't wait for that measurement, because its client retries", () =>
  Effect.gen(function*() {
    const hold = yield* holding({ memory: { admit: () => "Later" } })
    assert.deepStrictEqual(yield* hold([10], [90], [11]), [10, 90])
  }))

it.effect("a machine whose shrinks throws holds up no commands", () =>
  Effect.gen(function*() {
    const hold = yield* holding({ memory: { admit: () => JSON.parse("no JSON") } })
    assert.deepStrictEqual(yield* hold([10], [11]), [10, 11])
  }))
