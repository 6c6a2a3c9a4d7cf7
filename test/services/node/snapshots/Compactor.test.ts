/**
 * Tests the compact loop alone: the content of snapshots, and the answers to callers that asked for
 * one.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { ofVoters } from "../../../../src/domain/Configuration.ts"
import type { EntryId } from "../../../../src/domain/Entry.ts"
import type { Event } from "../../../../src/domain/Event.ts"
import type { NodeState } from "../../../../src/domain/NodeState.ts"
import { delaySnapshot, type Phase } from "../../../../src/features/sql/server/SnapshotDelay.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import { SnapshotPostponed } from "../../../../src/services/machine/interface/SnapshotPostponed.ts"
import * as Compactor from "../../../../src/services/node/snapshots/Compactor.ts"
import { Counts } from "../../../../src/services/observation/Measures.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import { idOf, readLatest, streamOf } from "../../../contracts/sentSnapshots.ts"
import { node, repeat } from "../../../domain/Given.ts"

const configuration = ofVoters(["n1", "n2", "n3"])

const syncMs = 50

/**
 * A server whose disk needs `syncMs` for a sync, and whose state machine has applied the entry that
 * `capture` returns.
 */
const compacting = Effect.gen(function*() {
  let defect: Error | undefined
  const disk = StorageMemory.makeDisk({ clusterId: "c1", nodeId: "n1" })
  const storage = Context.get(yield* Layer.build(StorageMemory.layer({ disk })), Storage)
  yield* storage.recover(configuration)
  disk.syncDelayMs = syncMs
  const events: Array<Event> = []
  let last = idOf(1, 5)
  let released = 0
  let state: NodeState = node({ terms: repeat(1, 12), configuration })
  let onCapture = (): void => {}
  const machine: { phase: Phase } = { phase: "Idle" }
  const compactor = yield* Compactor.make({
    storage,
    users: [{ delaySnapshot: (log) => delaySnapshot(() => machine.phase, log) }],
    applier: {
      capture: Effect.sync(() => {
        onCapture()
        if (defect !== undefined) return { last, content: Stream.die(defect) }
        return { last, content: Stream.ensuring(streamOf(`state at ${last.index}`), Effect.sync(() => released++)) }
      }),
      renumber: () => Effect.void,
      onSnapshotFailed: Effect.void,
      lastApplied: () => last.index
    },
    state: () => state,
    offer: (event) => void events.push(event),
    counts: new Counts()
  })
  yield* Effect.forkScoped(compactor.run, { startImmediately: true })
  return {
    compactor,
    disk,
    storage,
    applied: (index: number) => void (last = idOf(1, index)),
    released: () => released,
    machine,
    fillLog: (mebibytes: number) => void (state = { ...state, log: { ...state.log, bytes: mebibytes << 20 } }),
    failWith: (error: Error) => void (defect = error),
    /** Lets a leader's snapshot replace the log while the state is being captured. */
    replacedBy: (at: EntryId) =>
      void (onCapture = () => {
        state = node({ terms: [], prev: at, configuration: ofVoters(["n1", "n4"]) })
      }),
    installed: (at: EntryId) => void (state = { ...state, snapshot: { ...state.snapshot, last: at } }),
    failed: () => events.filter((event) => event._tag === "SnapshotFailed").length,
    taken: () => events.flatMap((event) => event._tag === "SnapshotTaken" ? [event.snapshot.last.index] : [])
  }
})

describe("the compact loop", () => {
  it.effect("reports a snapshot once it is durable, to its core and to the caller that asked for it", () =>
    Effect.gen(function*() {
      const { compactor, disk, taken } = yield* compacting
      const asked = yield* Effect.forkChild(compactor.take, { startImmediately: true })
      yield* TestClock.adjust(syncMs - 1)
      assert.deepStrictEqual([disk.durable().snapshot.last.index, taken(), asked.pollUnsafe()], [0, [], undefined])
      yield* TestClock.adjust(1)
      const exit = asked.pollUnsafe()
      assert.deepStrictEqual(exit?._tag === "Success" ? exit.value : exit, disk.durable().snapshot)
      assert.deepStrictEqual([disk.durable().snapshot.last, taken()], [idOf(1, 5), [5]])
      assert.deepStrictEqual(disk.durable().snapshot.configuration, configuration)
    }))

  it.effect("gives a caller that asks during a snapshot another one with everything applied by then", () =>
    Effect.gen(function*() {
      const { applied, compactor, taken } = yield* compacting
      const first = yield* Effect.forkChild(compactor.take, { startImmediately: true })
      yield* TestClock.adjust(syncMs - 1)
      applied(8)
      const second = yield* Effect.forkChild(compactor.take, { startImmediately: true })
      const third = yield* Effect.forkChild(compactor.take, { startImmediately: true })
      yield* TestClock.adjust(2 * syncMs)
      const indices = [first, second, third].map((fiber) => {
        const exit = fiber.pollUnsafe()
        return exit?._tag === "Success" ? exit.value.last.index : undefined
      })
      assert.deepStrictEqual([indices, taken()], [[5, 8, 8], [5, 8]])
    }))

  it.effect("tells its core, too, if an installed snapshot has overtaken the one it asked for, so that the core may ask again", () =>
    Effect.gen(function*() {
      const { compactor, disk, failed, installed, taken } = yield* compacting
      for (const at of [idOf(1, 9), idOf(1, 5)]) {
        installed(at)
        compactor.offer({ _tag: "TakeSnapshot" })
        yield* TestClock.adjust(2 * syncMs)
      }
      assert.deepStrictEqual([taken(), failed(), disk.durable().snapshot.last.index], [[], 2, 0])
    }))

  it.effect("takes no snapshot of a state whose log has been replaced, because its configuration is no longer known", () =>
    Effect.gen(function*() {
      const { compactor, disk, failed, released, replacedBy, taken } = yield* compacting
      replacedBy(idOf(2, 9))
      const asked = yield* Effect.forkChild(compactor.take, { startImmediately: true })
      yield* TestClock.adjust(2 * syncMs)
      const exit = asked.pollUnsafe()
      assert.strictEqual(exit?._tag === "Success" ? exit.value.last.index : exit, 9)
      assert.deepStrictEqual([taken(), failed(), released(), disk.durable().snapshot.last.index], [[], 1, 1, 0])
    }))

  it.effect("blames the state's schema only if the machine can't remove the cause", () => {
    const lines: Array<string> = []
    return Effect.gen(function*() {
      const { compactor, failWith } = yield* compacting
      for (const error of [new SnapshotPostponed({ message: "rebuilding" }), new Error("invalid")]) {
        failWith(error)
        compactor.offer({ _tag: "TakeSnapshot" })
        yield* TestClock.adjust("10 seconds")
      }
      assert.deepStrictEqual(lines.map((line) => line.includes("Remove the value")), [false, true])
    }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])))
  })

  it.effect("continues when there is no room for a snapshot, logs that, and takes one when there is", () =>
    Effect.gen(function*() {
      const { compactor, disk, failed, taken } = yield* compacting
      disk.nextFailure = "DiskFull"
      const asked = yield* Effect.forkChild(Effect.flip(compactor.take), { startImmediately: true })
      yield* TestClock.adjust("10 seconds")
      const exit = asked.pollUnsafe()
      assert.strictEqual(exit?._tag === "Success" ? exit.value._tag : exit, "SnapshotFailed")
      assert.deepStrictEqual([taken(), failed(), disk.durable().snapshot.last.index], [[], 1, 0])
      compactor.offer({ _tag: "TakeSnapshot" })
      yield* TestClock.adjust(2 * syncMs)
      assert.deepStrictEqual([taken(), disk.durable().snapshot.last.index], [[5], 5])
    }))

  it.effect("replaces a damaged snapshot even if nothing was applied since", () =>
    Effect.gen(function*() {
      const { compactor, installed, storage } = yield* compacting
      installed(idOf(1, 5))
      const renewed = yield* Effect.forkChild(compactor.renew, { startImmediately: true })
      yield* TestClock.adjust(2 * syncMs)
      const exit = renewed.pollUnsafe()
      assert.strictEqual(exit?._tag, "Success")
      assert.strictEqual((yield* readLatest(storage))?.text, "state at 5")
    }))
})

describe("a snapshot that is due during a large transaction", () => {
  const due = Effect.fnUntraced(function*(mebibytes: number) {
    const given = yield* compacting
    given.machine.phase = "Changing"
    given.fillLog(mebibytes)
    given.compactor.offer({ _tag: "TakeSnapshot" })
    const takenSoon = Effect.map(TestClock.adjust(1000), given.taken)
    return { ...given, takenSoon }
  })

  it.effect("waits for the end of the transaction, and for its checkpoint", () =>
    Effect.gen(function*() {
      const { machine, takenSoon } = yield* due(64)
      assert.deepStrictEqual(yield* takenSoon, [])
      machine.phase = "Settling"
      assert.deepStrictEqual(yield* takenSoon, [])
      machine.phase = "Idle"
      assert.deepStrictEqual(yield* takenSoon, [5])
    }))

  it.effect.each(
    [["a reader delays the checkpoint", "Settling", 3], ["the transaction is slow", "Changing", 30]] as const
  )(
    "waits no longer than its limit if %s",
    ([, phase, seconds]) =>
      Effect.gen(function*() {
        const { machine, takenSoon } = yield* due(64)
        assert.deepStrictEqual(yield* takenSoon, [])
        machine.phase = phase
        yield* TestClock.adjust((seconds - 3) * 1000)
        assert.deepStrictEqual(yield* takenSoon, [])
        yield* TestClock.adjust(2000)
        assert.deepStrictEqual(yield* takenSoon, [5])
      })
  )

  it.effect("begins before the log is three quarters full", () =>
    Effect.gen(function*() {
      const { fillLog, takenSoon } = yield* due(351)
      assert.deepStrictEqual(yield* takenSoon, [])
      fillLog(352)
      assert.deepStrictEqual(yield* takenSoon, [5])
    }))

  it.effect("does not hold up a caller that asks for one", () =>
    Effect.gen(function*() {
      const { compactor, takenSoon } = yield* due(64)
      assert.deepStrictEqual(yield* takenSoon, [])
      const asked = yield* Effect.forkChild(compactor.take)
      assert.deepStrictEqual(yield* takenSoon, [5])
      assert.strictEqual(asked.pollUnsafe()?._tag, "Success")
    }))

  it.effect("begins at once if the log is small", () =>
    Effect.gen(function*() {
      const { takenSoon } = yield* due(1)
      assert.deepStrictEqual(yield* takenSoon, [5])
    }))
})
