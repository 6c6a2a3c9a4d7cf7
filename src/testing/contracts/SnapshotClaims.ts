/** Checks for `StorageContract`: a storage saves its own snapshots, and compacts its log. */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { type Configuration, ofVoters } from "../../domain/Configuration.ts"
import { type EntryId, origin } from "../../domain/Entry.ts"
import { type Claim, claim } from "./Check.ts"
import * as Expect from "./Expect.ts"
import { idOf, readLatest, save, streamOf, textOf } from "./SnapshotCalls.ts"
import { entriesOf, entryAt, initial, plain, reopen, session, type StorageLayer, writeOf } from "./StorageCalls.ts"

const other = ofVoters(["n2", "n7"])

export const saving: ReadonlyArray<Claim<StorageLayer>> = [
  claim("a saved snapshot is the latest one, also after restarts, and the log is unchanged", function*(create) {
    const layer = yield* create
    const saved = yield* session(layer, (storage) =>
      Effect.gen(function*() {
        Expect.equal("the latest snapshot", yield* readLatest(storage), undefined)
        yield* storage.persist(writeOf(entriesOf(1, 1, 5)))
        const snapshot = yield* save(storage, idOf(1, 3), "the state at 3", other)
        Expect.equal("the result of saveSnapshot", snapshot, {
          last: idOf(1, 3),
          configuration: other,
          sizeBytes: snapshot.sizeBytes
        })
        Expect.equal("the latest snapshot", yield* readLatest(storage), { snapshot, text: "the state at 3" })
        return snapshot
      }))
    for (let start = 1; start <= 2; start++) {
      yield* session(layer, (storage, recovered) =>
        Effect.gen(function*() {
          Expect.equal("the recovered snapshot", recovered.snapshot, saved)
          Expect.equal("the recovered prev", recovered.prev, origin)
          Expect.equal("the recovered configuration", recovered.configuration, initial)
          Expect.equal("the recovered entries", plain(recovered.entries), plain(entriesOf(1, 1, 5)))
          Expect.equal("the recovered damage", recovered.damage, undefined)
          Expect.equal("the latest snapshot", yield* readLatest(storage), { snapshot: saved, text: "the state at 3" })
        }))
    }
  }),
  claim(
    "content of any size and pieces is read back unchanged, and the file can be read from any offset",
    function*(create) {
      const layer = yield* create
      const large = Buffer.from(Uint8Array.from({ length: 700_000 }, (_, i) => (i * 31 + (i >> 9)) & 0xff))
      const contents = [[], [""], ["a", "", "bc"], [large], ["x", large.subarray(0, 300_000), "y", large]]
      for (const [i, pieces] of contents.entries()) {
        yield* session(layer, (storage) =>
          Effect.scoped(Effect.gen(function*() {
            const snapshot = yield* storage.saveSnapshot(
              { last: idOf(1, i + 1), configuration: initial },
              streamOf(...pieces)
            )
            const expected = Buffer.concat(pieces.map((piece) => Buffer.from(piece)))
            const reader = yield* storage.openSnapshot
            if (reader === undefined) return Expect.fail("openSnapshot finds no snapshot")
            const found = Buffer.concat(yield* Stream.runCollect(reader.content))
            Expect.equal("the content", found, expected)
            const file = Buffer.from(yield* reader.read(0, snapshot.sizeBytes + 1))
            Expect.equal("the size of the encoded snapshot", file.length, snapshot.sizeBytes)
            Expect.that(file.includes(expected), "the encoded snapshot lacks its content")
            for (const [at, length] of [[0, 10], [13, 100], [file.length - 4, 100], [file.length, 5]] as const) {
              const part = Buffer.from(yield* reader.read(at, length))
              Expect.equal(`read(${at}, ${length})`, part, file.subarray(at, at + length))
            }
          })))
      }
    }
  ),
  claim(
    "the snapshot with the highest index stays the latest one, and a later save of an earlier index is dropped",
    function*(create) {
      const layer = yield* create
      const latest = yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* storage.persist(writeOf(entriesOf(1, 1, 9)))
          yield* save(storage, idOf(1, 5), "five")
          const eight = yield* save(storage, idOf(1, 8), "eight")
          Expect.equal("the result of saveSnapshot", yield* save(storage, idOf(1, 3), "three"), eight)
          Expect.equal("the latest snapshot", yield* readLatest(storage), { snapshot: eight, text: "eight" })
          return eight
        }))
      Expect.equal("the recovered snapshot", (yield* reopen(layer)).snapshot, latest)
    }
  ),
  claim("writes continue while a snapshot is saved", function*(create) {
    const layer = yield* create
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        yield* storage.persist(writeOf(entriesOf(1, 1, 2)))
        const written = yield* Deferred.make<void>()
        const content = Stream.concat(
          streamOf("before, "),
          Stream.fromEffect(Effect.as(Deferred.await(written), Buffer.from("after")))
        )
        const saving = yield* Effect.forkChild(
          storage.saveSnapshot({ last: idOf(1, 2), configuration: initial }, content),
          { startImmediately: true }
        )
        yield* storage.persist(writeOf(entriesOf(1, 3, 4)))
        yield* Deferred.succeed(written, undefined)
        yield* Fiber.join(saving)
        Expect.equal("the content of the latest snapshot", (yield* readLatest(storage))?.text, "before, after")
      }))
    Expect.equal("the recovered entries", plain((yield* reopen(layer)).entries), plain(entriesOf(1, 1, 4)))
  }),
  claim("a snapshot whose content dies, or whose save is interrupted, changes nothing", function*(create) {
    const layer = yield* create
    const of = { last: idOf(1, 4), configuration: initial }
    const saved = yield* session(layer, (storage) =>
      Effect.gen(function*() {
        yield* storage.persist(writeOf(entriesOf(1, 1, 4)))
        const before = yield* save(storage, idOf(1, 2), "two")
        const dying = Stream.concat(streamOf("x"), Stream.die(new Error("the state machine is broken")))
        const exit = yield* Effect.exit(storage.saveSnapshot(of, dying))
        Expect.that(Exit.isFailure(exit) && Cause.hasDies(exit.cause), "saveSnapshot must die if its content dies")
        const begun = yield* Deferred.make<void>()
        const endless = Stream.concat(
          streamOf("x"),
          Stream.fromEffect(Effect.andThen(Deferred.succeed(begun, undefined), Effect.never))
        )
        const fiber = yield* Effect.forkChild(storage.saveSnapshot(of, endless))
        yield* Deferred.await(begun)
        yield* Fiber.interrupt(fiber)
        Expect.equal("the latest snapshot", yield* readLatest(storage), { snapshot: before, text: "two" })
        return before
      }))
    Expect.equal("the recovered snapshot", (yield* reopen(layer)).snapshot, saved)
  }),
  claim("an open snapshot can be read to its end although a later one replaces it", function*(create) {
    const layer = yield* create
    yield* session(layer, (storage) =>
      Effect.gen(function*() {
        yield* storage.persist(writeOf(entriesOf(1, 1, 9)))
        yield* save(storage, idOf(1, 3), "three")
        yield* Effect.scoped(Effect.gen(function*() {
          const reader = yield* storage.openSnapshot
          yield* save(storage, idOf(1, 8), "eight")
          yield* storage.compact({ prev: idOf(1, 8), configuration: initial })
          Expect.equal(
            "the content of the open snapshot",
            reader === undefined ? "" : yield* textOf(reader.content),
            "three"
          )
          Expect.equal("the content of the latest snapshot", (yield* readLatest(storage))?.text, "eight")
        }))
      }))
  })
]

export const compacting: ReadonlyArray<Claim<StorageLayer>> = [
  claim(
    "a compacted log begins after the dropped entries and continues, also after several compactions",
    function*(create) {
      const layer = yield* create
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* storage.persist(writeOf([...entriesOf(1, 1, 4), ...entriesOf(2, 5, 8)]))
          yield* save(storage, idOf(2, 7), "seven", other)
          yield* storage.compact({ prev: idOf(1, 4), configuration: other })
          yield* storage.persist(writeOf(entriesOf(3, 8, 9)))
        }))
      const expect = (prev: EntryId, first: number, configuration: Configuration, next: number) =>
        session(layer, (storage, recovered) => {
          Expect.equal("the recovered prev", recovered.prev, prev)
          Expect.equal("the recovered configuration", recovered.configuration, configuration)
          const all = [...entriesOf(1, 1, 4), ...entriesOf(2, 5, 7), ...entriesOf(3, 8, next - 1)]
          Expect.equal("the recovered entries", plain(recovered.entries), plain(all.slice(first - 1)))
          Expect.equal("the recovered damage", recovered.damage, undefined)
          return Effect.andThen(
            storage.compact({ prev, configuration: initial }),
            storage.persist(writeOf([entryAt(3, next)]))
          )
        })
      yield* expect(idOf(1, 4), 5, other, 10)
      yield* expect(idOf(1, 4), 5, other, 11)
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* storage.compact({ prev: idOf(2, 7), configuration: initial })
          yield* storage.compact({ prev: idOf(2, 6), configuration: other })
          yield* storage.compact({ prev: origin, configuration: other })
        }))
      yield* expect(idOf(2, 7), 8, initial, 12)
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* save(storage, idOf(3, 12), "twelve")
          yield* storage.compact({ prev: idOf(3, 12), configuration: initial })
        }))
      yield* expect(idOf(3, 12), 13, initial, 13)
      yield* expect(idOf(3, 12), 13, initial, 14)
    }
  )
]
