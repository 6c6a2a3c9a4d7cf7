/**
 * Tests both ends of a snapshot transfer, each alone: how a sender treats answers, and a receiver
 * pieces, that are late, lost, duplicated or unrelated.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { unknown } from "../../../../src/domain/Configuration.ts"
import type { EntryId } from "../../../../src/domain/Entry.ts"
import type { Event } from "../../../../src/domain/Event.ts"
import * as Log from "../../../../src/domain/Log.ts"
import type { NodeState } from "../../../../src/domain/NodeState.ts"
import { withProgress } from "../../../../src/domain/Pipeline.ts"
import * as Progress from "../../../../src/domain/Progress.ts"
import { becomeLeader } from "../../../../src/domain/RoleChange.ts"
import * as Turn from "../../../../src/domain/Turn.ts"
import * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import * as NodeStorage from "../../../../src/services/adapters/NodeStorage.ts"
import * as NodeTransport from "../../../../src/services/adapters/NodeTransport.ts"
import { questions } from "../../../../src/services/node/snapshots/PageQuestions.ts"
import * as SnapshotReceiver from "../../../../src/services/node/snapshots/SnapshotReceiver.ts"
import * as SnapshotSender from "../../../../src/services/node/snapshots/SnapshotSender.ts"
import { Counts } from "../../../../src/services/observation/Measures.ts"
import { attachList } from "../../../../src/services/snapshot-content/SharedPages.ts"
import { Storage, StorageError } from "../../../../src/services/Storage.ts"
import type { InstallSnapshot, InstallSnapshotResult } from "../../../../src/services/Transport.ts"
import { idOf, save, sent } from "../../../contracts/sentSnapshots.ts"
import { initial } from "../../../contracts/storage.ts"
import { node, repeat } from "../../../domain/Given.ts"

const layer = () => StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "c1", nodeId: "n1" }) })

/** Yields often enough for everything that does not wait for the clock. */
const settled = Effect.gen(function*() {
  for (let i = 0; i < 100; i++) yield* Effect.yieldNow
})

const expects = (offset: number): InstallSnapshotResult => ({ _tag: "Expects", offset })

/** A receiver in term 5 without any state. Records its answers and what it tells its core. */
const receiving = Effect.gen(function*() {
  const storage = NodeStorage.adapt(yield* Storage)
  yield* storage.recover(initial)
  const answers: Array<InstallSnapshotResult> = []
  const events: Array<Event> = []
  const transport = NodeTransport.adapt({
    reconfigure: () => Effect.void,
    send: (_to, message) =>
      Effect.sync(() => {
        if (message._tag === "InstallSnapshotResponse") answers.push(message.result)
      }),
    inbound: () => Effect.void,
    contacts: Effect.succeed([])
  })
  let state = node({ term: 5 })
  /** The waits of the databases that have left their room to a transfer. */
  const waits: Array<Effect.Effect<void>> = []
  const receiver = yield* SnapshotReceiver.make({
    makeRoomFor: (_sizeBytes, until) => Effect.sync(() => void waits.push(until)),
    counts: new Counts(),
    storage,
    transport,
    state: () => state,
    offer: (event) => void events.push(event)
  })
  yield* Effect.forkScoped(receiver.run, { startImmediately: true })
  /** Delivers a piece and returns the answers. */
  const take = (
    whole: ReturnType<typeof sent>,
    { from = "n2", offset, term = 5, to }: { from?: string; offset: number; term?: number; to: number }
  ) =>
    Effect.gen(function*() {
      const bytes = whole.bytes.subarray(offset, to)
      receiver.onRequest(from, { _tag: "InstallSnapshot", term, snapshot: whole.snapshot, offset, bytes })
      yield* settled
      return answers.splice(0)
    })
  const received = () => events.flatMap((event) => event._tag === "SnapshotReceived" ? [event.snapshot] : [])
  const silenceMs = SnapshotReceiver.silentTimeouts * state.settings.electionTimeoutMsMax
  const become = (next: NodeState) => void (state = next)
  return { become, events, received, receiver, silenceMs, take, waits }
})

describe("a receiver", () => {
  const whole = sent(idOf(4, 9), "content of nine")
  const end = whole.bytes.length

  it.effect("that joins takes no piece before it knows which snapshot it needs, and none of an older one", () =>
    Effect.gen(function*() {
      const { become, received, take } = yield* receiving
      const joiner = node({ term: 5, configuration: unknown })
      become(joiner)
      assert.deepStrictEqual(yield* take(whole, { offset: 0, to: end }), [])
      become({ ...joiner, joinsAt: { term: 5, index: 10 } })
      assert.deepStrictEqual(yield* take(whole, { offset: 0, to: 1 }), [{ _tag: "Received" }])
      assert.isEmpty(received())
      become({ ...joiner, joinsAt: { term: 5, index: 9 } })
      yield* take(whole, { offset: 0, to: end })
      assert.deepStrictEqual(received().map(({ last }) => last.index), [9])
    }).pipe(Effect.provide(layer())))

  it.effect("keeps the room of databases until neither pieces nor questions arrive", () =>
    Effect.gen(function*() {
      const { receiver, silenceMs, take, waits } = yield* receiving
      yield* take(whole, { offset: 0, to: 1 })
      const waiting = yield* Effect.forkChild(Effect.all(waits), { startImmediately: true })
      const question = questions.encode({ transfer: "5 9 0", first: 0, keys: new Uint8Array() })
      for (
        const request of [
          take(whole, { offset: 1, to: 2 }),
          Effect.sync(() => receiver.onPageQuestion("n2", question))
        ]
      ) {
        yield* Effect.all([request, settled, TestClock.adjust(silenceMs)])
        assert.isUndefined(waiting.pollUnsafe())
      }
      yield* TestClock.adjust(silenceMs)
      assert.isDefined(waiting.pollUnsafe())
    }).pipe(Effect.provide(layer())))

  it.effect.each([[1000, 4000], [8000, 30_000]] as const)(
    "pauses after a transfer has filled its disk in %i ms",
    ([tookMs, pauseMs]) =>
      Effect.gen(function*() {
        const full = new StorageError({ reason: "DiskFull", path: "pages", message: "the disk is full" })
        const receiveSnapshot = () => Effect.succeed({ write: () => Effect.fail(full), finish: Effect.undefined })
        const { take } = yield* Effect.updateService(receiving, Storage, (real) => ({ ...real, receiveSnapshot }))
        const ask = take(whole, { offset: 0, to: 0 })
        yield* Effect.all([ask, TestClock.adjust(tookMs), take(whole, { offset: 0, to: 1 })])
        yield* TestClock.adjust(pauseMs - 1)
        assert.deepEqual(yield* ask, [])
        yield* TestClock.adjust(1)
        assert.deepEqual(yield* ask, [expects(0)])
      }).pipe(Effect.provide(layer()))
  )

  it.effect("answers each piece with the next offset, and reports the end, and only then its core hears of it", () =>
    Effect.gen(function*() {
      const { events, received, take } = yield* receiving
      assert.deepStrictEqual(yield* take(whole, { offset: 0, to: 0 }), [expects(0)])
      assert.deepStrictEqual(yield* take(whole, { offset: 0, to: 10 }), [expects(10)])
      assert.deepStrictEqual(yield* take(whole, { offset: 10, to: 10 }), [expects(10)])
      assert.deepStrictEqual(received(), [])
      assert.deepStrictEqual(yield* take(whole, { offset: 10, to: end }), [{ _tag: "Received" }])
      assert.deepStrictEqual(received(), [whole.snapshot])
      const alive = events.filter((event) => event._tag === "SnapshotPieceReceived" && event.term === 5)
      assert.strictEqual(alive.length, 4, "each piece shows that its leader is alive")
    }).pipe(Effect.provide(layer())))

  it.effect("takes no piece that leaves a gap", () =>
    Effect.gen(function*() {
      const { received, take } = yield* receiving
      yield* take(whole, { offset: 0, to: 10 })
      assert.deepStrictEqual(yield* take(whole, { offset: 20, to: 30 }), [expects(10)])
      assert.deepStrictEqual(yield* take(whole, { offset: 10, to: 20 }), [expects(20)])
      assert.deepStrictEqual(yield* take(whole, { offset: 20, to: end }), [{ _tag: "Received" }])
      assert.strictEqual(received().length, 1)
    }).pipe(Effect.provide(layer())))

  it.effect("writes a piece once if it arrives twice, or late", () =>
    Effect.gen(function*() {
      const { received, take } = yield* receiving
      for (const to of [10, 10, 20]) yield* take(whole, { offset: to - 10, to })
      assert.deepStrictEqual(yield* take(whole, { offset: 0, to: 10 }), [expects(20)])
      assert.deepStrictEqual(yield* take(whole, { offset: 20, to: end }), [{ _tag: "Received" }])
      assert.strictEqual(received().length, 1)
      assert.deepStrictEqual(yield* take(whole, { offset: 20, to: end }), [{ _tag: "Received" }])
      assert.strictEqual(received().length, 1)
    }).pipe(Effect.provide(layer())))

  it.effect("starts again for another snapshot, a later term and another leader", () =>
    Effect.gen(function*() {
      const { take } = yield* receiving
      yield* take(whole, { offset: 0, to: 10 })
      const later = sent(idOf(4, 19), "content of nineteen")
      assert.deepStrictEqual(yield* take(later, { offset: 10, to: 20 }), [expects(0)])
      yield* take(later, { offset: 0, to: 10 })
      assert.deepStrictEqual(yield* take(later, { offset: 10, to: 20, term: 6 }), [expects(0)])
      yield* take(later, { offset: 0, to: 10, term: 6 })
      assert.deepStrictEqual(yield* take(later, { offset: 10, to: 20, term: 7, from: "n3" }), [expects(0)])
    }).pipe(Effect.provide(layer())))

  it.effect("continues despite a deposed leader, which it does not answer", () =>
    Effect.gen(function*() {
      const { take } = yield* receiving
      yield* take(whole, { offset: 0, to: 10, term: 6, from: "n3" })
      for (const term of [4, 5]) assert.deepStrictEqual(yield* take(whole, { offset: 0, to: 10, term }), [])
      assert.deepStrictEqual(yield* take(whole, { offset: 10, to: 20, term: 6, from: "n3" }), [expects(20)])
    }).pipe(Effect.provide(layer())))

  it.effect("reports a damaged snapshot, does not offer it to its core, and receives it again", () =>
    Effect.gen(function*() {
      const { received, take } = yield* receiving
      const damaged = { ...whole, bytes: Buffer.from(whole.bytes) }
      damaged.bytes.writeUInt8(damaged.bytes.readUInt8(end - 12) ^ 1, end - 12)
      assert.deepStrictEqual(yield* take(damaged, { offset: 0, to: end }), [{ _tag: "Damaged" }])
      assert.deepStrictEqual(received(), [])
      assert.deepStrictEqual(yield* take(whole, { offset: 0, to: end }), [{ _tag: "Received" }])
      assert.strictEqual(received().length, 1)
    }).pipe(Effect.provide(layer())))
})

/**
 * A leader whose follower n2 needs its snapshot, which takes a few pieces of 64 bytes. Records what
 * its sender sends.
 */
const sending = Effect.gen(function*() {
  const storage = NodeStorage.adapt(yield* Storage)
  yield* storage.recover(initial)
  const last = idOf(1, 10)
  const { sizeBytes } = yield* save(storage, last, "x".repeat(300))
  const pieces: Array<InstallSnapshot> = []
  const levels: Array<InstallSnapshot["snapshot"]["level"]> = []
  const transport = NodeTransport.adapt({
    reconfigure: () => Effect.void,
    send: (_to, message) =>
      Effect.sync(() => {
        if (message._tag !== "InstallSnapshot") return
        pieces.push(message)
        levels.push(message.snapshot.level)
      }),
    inbound: () => Effect.void,
    contacts: Effect.succeed([])
  })
  const leading = becomeLeader(node({ terms: repeat(1, 12), settings: { snapshotChunkBytes: 64 } }), Turn.make(0))
  const needing: NodeState = {
    ...withProgress(leading, "n2", Progress.becomeSnapshot(Progress.initial(12, 0), last.index)),
    levels: [{ level: 1, index: 5 }, { level: 2, index: 11 }]
  }
  let state: NodeState = needing
  const sender = yield* SnapshotSender.make({
    counts: new Counts(),
    storage,
    transport,
    state: () => state,
    offer: () => {},
    renew: Effect.void
  })
  yield* Effect.forkScoped(sender.run, { startImmediately: true })
  /** Returns the offset and length of each piece since the last call. */
  const sentNow = Effect.map(settled, () => pieces.splice(0).map(({ bytes, offset }) => [offset, bytes.length]))
  return {
    sizeBytes,
    levels,
    sentNow,
    start: Effect.andThen(sender.start("n2"), sentNow),
    answer: (result: InstallSnapshotResult, of: EntryId = last, term = 1) =>
      Effect.suspend(() => {
        sender.onResponse("n2", { _tag: "InstallSnapshotResponse", term, last: of, result })
        return sentNow
      }),
    silence: Effect.andThen(TestClock.adjust(needing.settings.electionTimeoutMsMax), sentNow),
    compact: Effect.sync(() => {
      state = { ...needing, log: Log.compact(needing.log, 12), snapshot: { ...needing.snapshot, last: idOf(1, 12) } }
    }),
    become: (next: "wanted" | "unwanted" | "of a later term") =>
      Effect.sync(() => {
        state = next === "unwanted" ? leading : next === "wanted" ? needing : { ...needing, term: 2 }
      })
  }
})

/** The same leader, whose transfers begin with so many bytes of pages, and have 100 more. */
const sendingPages = (sizes: Array<number>) =>
  Effect.updateService(sending, Storage, (real) => ({
    ...real,
    openSnapshot: Effect.map(real.openSnapshot, (reader) => {
      const { read } = reader ?? assert.fail()
      const pagesBytes = sizes.shift() ?? assert.fail()
      const without = () => ({ read, pagesBytes, sizeBytes: pagesBytes + 100 })
      attachList(read, () => ({ count: 0, keys: () => new Uint8Array(), without }))
      return reader
    })
  }))

describe("a sender of pages", () => {
  it.effect("leaves an outdated snapshot for the latest one, as long as fewer pages remain", () =>
    Effect.gen(function*() {
      const { answer, compact, start } = yield* sendingPages([200, 150, 150])
      yield* start
      assert.deepStrictEqual(yield* answer(expects(64)), [[64, 64]])
      yield* compact
      assert.deepStrictEqual(yield* answer(expects(128)), [[0, 0]])
      assert.deepStrictEqual(yield* answer(expects(1)), [[1, 64]])
      assert.deepStrictEqual(yield* answer(expects(65)), [[0, 0]])
      assert.deepStrictEqual(yield* answer(expects(64)), [[64, 64]])
    }).pipe(Effect.provide(layer())))

  it.effect("finishes an outdated snapshot whose pages have all arrived", () =>
    Effect.gen(function*() {
      const { answer, compact, start } = yield* sendingPages([64])
      yield* Effect.andThen(start, compact)
      assert.deepStrictEqual(yield* answer(expects(64)), [[64, 64]])
    }).pipe(Effect.provide(layer())))
})

describe("a sender", () => {
  it.effect("says which feature level its snapshot has, although the storage does not", () =>
    Effect.gen(function*() {
      const { levels, start } = yield* sending
      yield* start
      assert.deepStrictEqual(levels, [{ level: 1, index: 5 }])
    }).pipe(Effect.provide(layer())))

  it.effect("asks how far its follower is, and continues where the follower says, forward and back", () =>
    Effect.gen(function*() {
      const { answer, sizeBytes, start } = yield* sending
      assert.deepStrictEqual(yield* start, [[0, 0]])
      assert.deepStrictEqual(yield* answer(expects(0)), [[0, 64]])
      assert.deepStrictEqual(yield* answer(expects(64)), [[64, 64], [128, 64]])
      assert.deepStrictEqual(yield* answer(expects(0)), [[0, 64]])
      assert.deepStrictEqual(yield* answer(expects(128)), [[128, 64], [192, 64]])
      assert.deepStrictEqual(yield* answer(expects(sizeBytes - 3)), [[sizeBytes - 3, 3]])
    }).pipe(Effect.provide(layer())))

  it.effect("asks again after silence, and sends nothing twice because of a late answer", () =>
    Effect.gen(function*() {
      const { answer, silence, start } = yield* sending
      yield* start
      yield* answer(expects(0))
      assert.deepStrictEqual(yield* silence, [[0, 0]])
      assert.deepStrictEqual(yield* answer(expects(64)), [[64, 64]])
      assert.deepStrictEqual(yield* answer(expects(64)), [])
    }).pipe(Effect.provide(layer())))

  it.effect("goes back to a lost piece once, although each later piece gets the same answer", () =>
    Effect.gen(function*() {
      const { answer, start } = yield* sending
      yield* start
      for (const offset of [0, 64]) yield* answer(expects(offset))
      assert.deepStrictEqual(yield* answer(expects(128)), [[192, 64], [256, 64]])
      // The piece at 128 is lost, so those at 192 and 256 arrive too early.
      assert.deepStrictEqual(yield* answer(expects(128)), [[128, 64]])
      assert.deepStrictEqual(yield* answer(expects(128)), [])
      assert.deepStrictEqual(yield* answer(expects(192)), [[192, 64], [256, 64]])
    }).pipe(Effect.provide(layer())))

  it.effect("ignores answers about another snapshot, or in another term", () =>
    Effect.gen(function*() {
      const { answer, start } = yield* sending
      yield* start
      yield* answer(expects(0))
      assert.deepStrictEqual(yield* answer(expects(64), idOf(1, 9)), [])
      assert.deepStrictEqual(yield* answer({ _tag: "Received" }, idOf(1, 9)), [])
      assert.deepStrictEqual(yield* answer(expects(64), idOf(1, 10), 2), [])
      assert.deepStrictEqual(yield* answer(expects(64)), [[64, 64], [128, 64]])
    }).pipe(Effect.provide(layer())))

  it.effect("asks again if its follower has received everything and still needs it", () =>
    Effect.gen(function*() {
      const { answer, silence, start } = yield* sending
      yield* start
      assert.deepStrictEqual(yield* answer({ _tag: "Received" }), [])
      assert.deepStrictEqual(yield* silence, [[0, 0]])
    }).pipe(Effect.provide(layer())))

  it.effect("stops when the transfer is not wanted, and starts again when it is", () =>
    Effect.gen(function*() {
      const { become, silence, start } = yield* sending
      yield* start
      yield* become("unwanted")
      assert.deepStrictEqual(yield* silence, [])
      yield* become("wanted")
      assert.deepStrictEqual(yield* silence, [])
      assert.deepStrictEqual(yield* start, [[0, 0]])
      assert.deepStrictEqual(yield* start, [])
    }).pipe(Effect.provide(layer())))

  it.effect("begins anew in a later term, and accepts answers in that term", () =>
    Effect.gen(function*() {
      const { answer, become, silence, start } = yield* sending
      yield* start
      yield* answer(expects(0))
      yield* become("of a later term")
      assert.deepStrictEqual(yield* silence, [[0, 0]])
      assert.deepStrictEqual(yield* answer(expects(64), idOf(1, 10), 1), [])
      assert.deepStrictEqual(yield* answer(expects(64), idOf(1, 10), 2), [[64, 64]])
    }).pipe(Effect.provide(layer())))
})
