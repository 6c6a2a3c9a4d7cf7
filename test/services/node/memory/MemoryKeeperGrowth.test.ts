/** Tests machines that have grown since their latest snapshot, so that their size is unknown. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { CopyWork } from "../../../../src/services/node/memory/CopyWork.ts"
import { MemoryKeeper } from "../../../../src/services/node/memory/MemoryKeeper.ts"
import { reducer, StateMachine } from "../../../../src/services/StateMachine.ts"
import { FakeHeap } from "./fakeHeap.ts"

/** Starts a keeper after the replay of one entry, which has left `live` bytes in the heap. */
const setup = Effect.fnUntraced(function*(sizeBytes: number, live: number, keyBytes = 0, pairBytes = 0) {
  const done: Array<string> = []
  const heap = new FakeHeap()
  const copyWork = new CopyWork(heap)
  const sorted = { added: 0, snapshotMs: 0, isCopied: false, applied: { commands: 0, bytes: 0 } }
  const snapshot = { sizeBytes, last: { index: 1 } }
  const state = { id: "n1", lastApplied: 2, snapshot, log: {} }
  const keeper = new MemoryKeeper({
    machine: {
      nodeHooks: {
        stateInHeap: {
          copyBytes: () => pairBytes,
          pairBytes: () => pairBytes,
          isCopied: () => sorted.isCopied,
          addedEntries: () => sorted.added,
          applied: () => sorted.applied,
          bufferBytes: () => keyBytes,
          drop: () => done.push("drop")
        }
      }
    },
    state: () => state,
    now: () => 0,
    options: {},
    partList: [],
    requests: { bytes: 0 },
    compactor: { released: Effect.void },
    copyWork,
    subscriptions: { pausedFor: (work: unknown) => work },
    takeSnapshot: Effect.suspend(() => {
      done.push("snapshot")
      return Effect.sleep(sorted.snapshotMs)
    })
  } as never, heap)
  keeper.rooms.announce = () => Effect.void
  heap.collect(live)
  yield* Effect.forEach(keeper.loops, (loop) => Effect.forkChild(loop))
  // A node has a turn for each heartbeat.
  yield* Effect.forkChild(Effect.forever(Effect.delay(Effect.sync(() => keeper.observe(state as never)), 50)))
  yield* TestClock.adjust(1000)
  return { copyWork, done, heap, keeper, snapshot, sorted }
})

it.effect("a machine is dropped for a received snapshot, even if its own latest one was small", () =>
  Effect.gen(function*() {
    const { done, keeper } = yield* setup(10, 700_000)
    yield* keeper.withRoom(Effect.sync(() => done.push("read")))
    assert.deepStrictEqual(done.slice(-2), ["drop", "read"])
  }))

it.effect("a server measures its machines once if its start has filled much of the heap", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual((yield* setup(10, 600_000)).done, ["snapshot"])
    assert.deepStrictEqual((yield* setup(10, 100_000)).done, [])
  }))

it.effect("a container keeps room for the buffers from which a start reads the keys", () =>
  Effect.gen(function*() {
    assert.deepInclude((yield* setup(10, 100_000, 1_000_000)).keeper.limit(), { used: 1_100_000, isOfContainer: true })
  }))

it.effect("a server keeps room for the pairs of a map, although they are larger than the state", () =>
  Effect.gen(function*() {
    assert.deepInclude((yield* setup(10, 250_000, 0, 600_000)).keeper.limit(), { used: 850_000, isReached: true })
  }))

it.effect("commands wait for a snapshot while new entries of sorted maps may fill the heap", () =>
  Effect.gen(function*() {
    const { done, keeper, sorted } = yield* setup(1000, 100_000)
    const command = new Uint8Array([1])
    sorted.snapshotMs = 5000
    sorted.added = 4000
    yield* TestClock.adjust(2000)
    assert.deepStrictEqual([keeper.admit(command), done], ["Fits", []])
    sorted.added = 4100
    yield* TestClock.adjust(2000)
    assert.deepStrictEqual([keeper.admit(command), done], ["Later", ["snapshot"]])
    yield* TestClock.adjust(5000)
    assert.deepStrictEqual([keeper.admit(command), done], ["Fits", ["snapshot"]])
  }))

it.effect.each([true, false])(
  "commands wait for a snapshot after fast growth, if it copies the state: %s",
  (isCopied) =>
    Effect.gen(function*() {
      const { heap, keeper, sorted } = yield* setup(1000, 100_000)
      Object.assign(sorted, { isCopied, snapshotMs: 5000 })
      heap.collect(500_000)
      yield* TestClock.adjust(2000)
      assert.strictEqual(keeper.admit(new Uint8Array([1])), isCopied ? "Later" : "Fits")
      yield* TestClock.adjust(5000)
      assert.strictEqual(keeper.admit(new Uint8Array([1])), "Fits")
    })
)

it.effect("hashing that began on a small state does not hide its growth", () =>
  Effect.gen(function*() {
    const { copyWork, heap, keeper, snapshot } = yield* setup(100, 10_000)
    yield* Effect.forkChild(copyWork.run("hashing", Effect.never))
    yield* TestClock.adjust(1000)
    snapshot.sizeBytes = 100_000
    heap.collect(780_000)
    yield* TestClock.adjust(1000)
    assert.isTrue(keeper.limit().isReached)
  }))

it.effect("the copy of a large state does not count as growth, also after the hashing of a small one", () =>
  Effect.gen(function*() {
    const { copyWork, heap, keeper, snapshot } = yield* setup(100, 300_000)
    yield* Effect.forkChild(copyWork.run("hashing", Effect.sleep(500)))
    yield* TestClock.adjust(1000)
    snapshot.sizeBytes = 30_000
    yield* Effect.forkChild(copyWork.run("hashing", Effect.never))
    yield* TestClock.adjust(1000)
    heap.collect(780_000)
    yield* TestClock.adjust(1000)
    assert.strictEqual(keeper.limit().used, 300_000)
  }))

/** Begins to hash a state that takes 30 % of the heap, applies commands, and then collects. */
const hashWhile = Effect.fnUntraced(function*(
  { copyWork, heap, keeper, snapshot, sorted }: Effect.Success<ReturnType<typeof setup>>,
  commands: number,
  bytes: number,
  options: { readonly isAwaited?: boolean } = {}
) {
  snapshot.sizeBytes = 30_000
  Object.assign(sorted, { isCopied: true, snapshotMs: 5000 })
  const hashing = yield* Effect.forkChild(copyWork.run("hashing", Effect.as(Effect.sleep(3000), "hashed"), options))
  yield* TestClock.adjust(1000)
  sorted.applied = { commands: sorted.applied.commands + commands, bytes: sorted.applied.bytes + bytes }
  heap.collect(600_000)
  yield* TestClock.adjust(1000)
  const during = keeper.admit(new Uint8Array([1]))
  heap.collect(300_000)
  yield* TestClock.adjust(30_000)
  return [yield* Fiber.join(hashing), during, keeper.admit(new Uint8Array([1]))]
})

const goesOn = ["hashed", "Fits", "Fits"]
const stops = [undefined, "Later", "Fits"]

it.effect("hashing stops, and commands wait for a snapshot, if they may have filled the heap meanwhile", () =>
  Effect.gen(function*() {
    const server = yield* setup(100, 300_000)
    assert.deepStrictEqual(yield* hashWhile(server, 0, 0), goesOn)
    assert.deepStrictEqual(yield* hashWhile(server, 100, 500), stops)
  }))

it.effect("a busy machine that has kept its size is hashed at the next attempt, except during an import", () =>
  Effect.gen(function*() {
    const server = yield* setup(100, 300_000)
    yield* hashWhile(server, 100, 500)
    assert.deepStrictEqual(yield* hashWhile(server, 100, 500), goesOn)
    assert.deepStrictEqual(yield* hashWhile(server, 100, 50_000), stops)
  }))

it.effect("a machine that large commands only overwrite is hashed in the end", () =>
  Effect.gen(function*() {
    const server = yield* setup(100, 300_000)
    assert.deepStrictEqual(yield* hashWhile(server, 100, 50_000), stops)
    assert.deepStrictEqual(yield* hashWhile(server, 100, 60_000), goesOn)
  }))

it.effect("a conversion goes on after an alarm, and commands wait until a snapshot has followed it", () =>
  Effect.gen(function*() {
    const server = yield* setup(100, 300_000)
    const { copyWork, done } = server
    done.length = 0
    yield* Effect.forkChild(Effect.delay(Effect.sync(() => done.push(`running: ${copyWork.isRunning()}`)), 2900))
    assert.deepStrictEqual(yield* hashWhile(server, 100, 50_000, { isAwaited: true }), ["hashed", "Later", "Fits"])
    assert.deepStrictEqual(done, ["running: true", "snapshot"])
  }))

it.effect("short commands that have added nothing so far raise no alarm during a conversion", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual(yield* hashWhile(yield* setup(100, 300_000), 100, 500, { isAwaited: true }), goesOn)
  }))

it.effect("a machine that has not begun keeps the cluster's initial state, which no snapshot has", () =>
  Effect.gen(function*() {
    const machineOf = (initial: number) =>
      Effect.provide(
        StateMachine,
        reducer({ version: 2, command: Schema.Int, state: Schema.Int, initial, apply: (_, next) => next }).layer
      )
    const ofCluster = (yield* machineOf(7)).format?.initial?.encoded() ?? assert.fail("no initial state")
    const machine = yield* machineOf(0)
    machine.format?.initial?.replace(ofCluster)
    machine.nodeHooks?.stateInHeap?.drop?.()
    assert.deepStrictEqual(machine.format?.initial?.encoded(), ofCluster)
  }))
