/**
 * Tests the persist loop alone: groups, barriers, and the order in which they are released.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { emptyWrite, type Write } from "../../../../src/domain/Command.ts"
import { ofVoters } from "../../../../src/domain/Configuration.ts"
import { command, type Entry, sizeBytes } from "../../../../src/domain/Entry.ts"
import * as Persister from "../../../../src/services/node/loops/Persister.ts"
import * as Handoffs from "../../../../src/services/scheduling/Handoffs.ts"
import { noKnownDisks, Storage } from "../../../../src/services/Storage.ts"

const entry = (index: number, bytes: number): Entry => ({ term: 1, index, payload: command(new Uint8Array(bytes)) })
const writeOf = (...entries: ReadonlyArray<Entry>): Write => ({ ...emptyWrite, entries })
const apply = (to: number): Persister.Released => ({ _tag: "Apply", from: to, to })

const answer = (to: string, round: number): Persister.Released => ({
  _tag: "Send",
  to,
  message: { _tag: "AppendEntriesResponse", term: 1, round, result: { _tag: "Matched", matchIndex: 1 } }
})

const notAsked = () => Effect.die(new Error("not asked"))

/**
 * A persister whose disk finishes its first write when `go` is done. Records what it wrote and
 * released, in order.
 */
const started = Effect.gen(function*() {
  const go = yield* Deferred.make<void>()
  const writes: Array<Write> = []
  const released: Array<number> = []
  const answered: Array<string> = []
  const now = { ms: 0 }
  const storage = Storage.of({
    identity: { clusterId: "test", nodeId: "n1", diskId: "d1" },
    knownDisks: noKnownDisks,
    rememberDisks: notAsked,
    recover: notAsked,
    hasRoom: () => true,
    saveSnapshot: notAsked,
    openSnapshot: notAsked(),
    receiveSnapshot: notAsked,
    discardSnapshot: notAsked,
    compact: notAsked,
    persist: (write) => Effect.andThen(Deferred.await(go), Effect.sync(() => void writes.push(write)))
  })
  const persister = Persister.make(
    yield* Handoffs.make,
    storage,
    (released_) =>
      Effect.sync(() => {
        if (released_._tag === "Apply") released.push(released_.to)
        else if (released_._tag === "Send" && released_.message._tag === "AppendEntriesResponse") {
          answered.push(`${released_.to} ${released_.message.round}`)
        }
      }),
    () => {},
    () => now.ms
  )
  yield* Effect.forkScoped(persister.run, { startImmediately: true })
  const settled = Effect.gen(function*() {
    for (let i = 0; i < 50; i++) yield* Effect.yieldNow
  })
  return { answered, go, now, persister, released, settled, writes }
})

const installing = (index: number): Write => ({
  ...emptyWrite,
  install: { snapshot: { last: { term: 1, index }, configuration: ofVoters(["n1"]), sizeBytes: 1 }, keepsLog: false }
})

describe("the persist loop", () => {
  it.effect("reports when the current write began, from its beginning to its end", () =>
    Effect.gen(function*() {
      const { go, now, persister, settled } = yield* started
      assert.strictEqual(persister.writingSinceMs(), Infinity)
      now.ms = 70
      yield* persister.submit(writeOf(entry(1, 10)), [])
      yield* settled
      now.ms = 90
      yield* persister.submit(writeOf(entry(2, 10)), [])
      yield* settled
      assert.strictEqual(persister.writingSinceMs(), 70)
      yield* Deferred.succeed(go, undefined)
      yield* settled
      assert.strictEqual(persister.writingSinceMs(), Infinity)
    }))

  it.effect("writes an installed snapshot in order: after earlier entries, and together with later ones", () =>
    Effect.gen(function*() {
      const { go, persister, settled, writes } = yield* started
      for (const write of [writeOf(entry(1, 10)), writeOf(entry(2, 10)), installing(9), writeOf(entry(10, 10))]) {
        yield* persister.submit(write, [])
      }
      yield* persister.submit(installing(20), [])
      yield* settled
      yield* Deferred.succeed(go, undefined)
      yield* settled
      const indicesOf = ({ entries }: Write) => entries.map((one) => one.index)
      const installs = writes.filter((write) => write.install !== undefined)
      assert.deepStrictEqual(installs.map((write) => write.install?.snapshot.last.index), [9, 20])
      assert.deepStrictEqual(installs.map(indicesOf), [[10], []])
      assert.deepStrictEqual(writes.flatMap(indicesOf), [1, 2, 10])
    }))

  it.effect("writes what waits as one group, and releases in order only after it", () =>
    Effect.gen(function*() {
      const { go, persister, released, settled, writes } = yield* started
      for (const index of [1, 2, 3, 4]) yield* persister.submit(writeOf(entry(index, 10)), [apply(index)])
      yield* settled
      assert.deepStrictEqual([writes.length, released], [0, []])
      yield* Deferred.succeed(go, undefined)
      yield* settled
      assert.isAtMost(writes.length, 2)
      assert.deepStrictEqual(writes.flatMap((write) => write.entries.map(({ index }) => index)), [1, 2, 3, 4])
      assert.deepStrictEqual(released, [1, 2, 3, 4])
    }))

  it.effect("releases a barrier at once if nothing is being written, and after the current writes otherwise", () =>
    Effect.gen(function*() {
      const { go, persister, released, settled, writes } = yield* started
      yield* persister.submit(emptyWrite, [apply(1)])
      assert.deepStrictEqual(released, [1])
      yield* persister.submit(writeOf(entry(1, 10)), [apply(2)])
      yield* persister.submit(emptyWrite, [apply(3)])
      yield* settled
      assert.deepStrictEqual(released, [1])
      yield* Deferred.succeed(go, undefined)
      yield* settled
      assert.deepStrictEqual(released, [1, 2, 3])
      assert.strictEqual(writes.length, 1)
    }))

  it.effect("keeps only the last answer to each leader while the disk is stuck, however many heartbeats arrive, and keeps the order", () =>
    Effect.gen(function*() {
      const { answered, go, persister, settled } = yield* started
      yield* persister.submit(writeOf(entry(1, 10)), [answer("n2", 1)])
      yield* settled
      for (let round = 2; round <= 1000; round++) yield* persister.submit(emptyWrite, [answer("n2", round)])
      yield* persister.submit(writeOf(entry(2, 10)), [answer("n2", 1001)])
      yield* persister.submit(emptyWrite, [answer("n3", 1002)])
      yield* persister.submit(emptyWrite, [answer("n3", 1003)])
      yield* persister.submit(emptyWrite, [answer("n2", 1004)])
      yield* settled
      assert.deepStrictEqual(answered, [])
      yield* Deferred.succeed(go, undefined)
      yield* settled
      assert.deepStrictEqual(answered, ["n2 1", "n2 1000", "n2 1001", "n3 1003", "n2 1004"])
      assert.isFalse(persister.isBusy())
    }))

  it.effect("writes what has queued up behind a slow disk in pieces of a bounded size", () =>
    Effect.gen(function*() {
      const { go, persister, released, settled, writes } = yield* started
      const indices = Array.from({ length: 12 }, (_, i) => i + 1)
      for (const index of indices) yield* persister.submit(writeOf(entry(index, 8 << 20)), [apply(index)])
      yield* Deferred.succeed(go, undefined)
      yield* settled
      const sizes = writes.map((write) => write.entries.reduce((sum, each) => sum + sizeBytes(each), 0))
      assert.isAtMost(Math.max(...sizes), 32 << 20)
      assert.deepStrictEqual(writes.flatMap((write) => write.entries.map(({ index }) => index)), indices)
      assert.deepStrictEqual(released, indices)
    }))
})
