import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type { Write } from "../../../src/domain/Command.ts"
import * as StorageMemory from "../../../src/layers/storage/StorageMemory.ts"
import { entriesOf, plain, reopen, session, storageContract, writeOf } from "../../contracts/storage.ts"

const makeDisk = (syncDelayMs = 0) => StorageMemory.makeDisk({ clusterId: "c1", nodeId: "n1", syncDelayMs })

const harness = Effect.sync(() => ({ layer: StorageMemory.layer({ disk: makeDisk() }) }))

storageContract("StorageMemory", harness, 100)

describe("StorageMemory", () => {
  it.effect("reports the identity of its disk", () =>
    Effect.gen(function*() {
      const identity = yield* session(
        StorageMemory.layer({ disk: makeDisk() }),
        (storage) => Effect.succeed(storage.identity)
      )
      assert.deepInclude(identity, { clusterId: "c1", nodeId: "n1" })
    }))

  it.effect("a write becomes durable when its sync ends", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      yield* session(StorageMemory.layer({ disk }), (storage) =>
        Effect.gen(function*() {
          disk.syncDelayMs = 10
          const fiber = yield* Effect.forkChild(storage.persist(writeOf(entriesOf(1, 1, 2))))
          yield* TestClock.adjust(9)
          assert.isUndefined(fiber.pollUnsafe())
          yield* TestClock.adjust(1)
          yield* Fiber.join(fiber)
        }))
      disk.syncDelayMs = 0
      assert.deepStrictEqual(plain((yield* reopen(StorageMemory.layer({ disk }))).entries), plain(entriesOf(1, 1, 2)))
    }))

  it.effect("a crash loses unsynced data, and an interrupted write never succeeds", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      yield* session(StorageMemory.layer({ disk }), (storage) =>
        Effect.gen(function*() {
          yield* storage.persist(writeOf(entriesOf(1, 1, 2), { term: 1, votedFor: "n1" }))
          disk.syncDelayMs = 10
          const inFlight = yield* Effect.forkChild(storage.persist(writeOf(entriesOf(2, 2, 3), {
            term: 2,
            votedFor: "n2"
          })))
          yield* TestClock.adjust(5)
          yield* disk.crash
          disk.syncDelayMs = 0
          const recovered = yield* reopen(StorageMemory.layer({ disk }))
          assert.deepStrictEqual(plain(recovered.entries), plain(entriesOf(1, 1, 2)))
          assert.deepStrictEqual(recovered.hardState, { term: 1, votedFor: "n1" })
          yield* TestClock.adjust(1000)
          const late = yield* Effect.forkChild(storage.persist(writeOf(entriesOf(2, 2, 3))))
          yield* TestClock.adjust(1000)
          assert.isUndefined(inFlight.pollUnsafe())
          assert.isUndefined(late.pollUnsafe())
        }))
      yield* session(StorageMemory.layer({ disk }), (storage) => storage.persist(writeOf(entriesOf(3, 3, 3))))
      const after = yield* reopen(StorageMemory.layer({ disk }))
      assert.deepStrictEqual(plain(after.entries), plain([...entriesOf(1, 1, 2), ...entriesOf(3, 3, 3)]))
    }))

  it.effect("a crashed layer that closes late does not release the disk of the next layer", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      const layer = StorageMemory.layer({ disk })
      const crashed = yield* Effect.forkChild(session(layer, () => Effect.andThen(disk.crash, Effect.sleep(10))))
      yield* TestClock.adjust(1)
      yield* session(layer, () =>
        Effect.gen(function*() {
          yield* TestClock.adjust(10)
          yield* Fiber.join(crashed)
          assert.strictEqual((yield* Effect.flip(reopen(layer))).reason, "Locked")
        }))
    }))

  it.effect("after a failed sync, every write fails with the same reason, and nothing more is durable", () =>
    Effect.gen(function*() {
      for (const reason of ["DiskFull", "Failed"] as const) {
        const disk = makeDisk()
        const layer = StorageMemory.layer({ disk })
        yield* session(layer, (storage) =>
          Effect.gen(function*() {
            yield* storage.persist(writeOf(entriesOf(1, 1, 1)))
            disk.nextFailure = reason
            for (const write of [writeOf(entriesOf(1, 2, 2)), writeOf(entriesOf(1, 2, 2)), writeOf([])]) {
              assert.strictEqual((yield* Effect.flip(storage.persist(write))).reason, reason)
            }
          }))
        assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(1, 1, 1)))
      }
    }))
})

/**
 * Makes entries 1.1 and 1.2 and term 1 durable, tears a second write after `units`, and returns the
 * recovered state.
 */
const torn = Effect.fnUntraced(function*(write: Write, units: number) {
  const disk = makeDisk()
  const layer = StorageMemory.layer({ disk })
  yield* session(layer, (storage) =>
    Effect.gen(function*() {
      yield* storage.persist(writeOf(entriesOf(1, 1, 2), { term: 1, votedFor: "n1" }))
      disk.syncDelayMs = 10
      const inFlight = yield* Effect.forkChild(storage.persist(write))
      yield* TestClock.adjust(5)
      yield* disk.tear(units)
      yield* TestClock.adjust(1000)
      assert.isUndefined(inFlight.pollUnsafe())
      disk.syncDelayMs = 0
    }))
  const { entries, hardState } = yield* reopen(layer)
  assert.deepStrictEqual(disk.durable().hardState, hardState)
  assert.deepStrictEqual(plain(disk.durable().entries), plain(entries))
  return { disk, term: hardState.term, ids: entries.map(({ index, term }) => `${term}.${index}`).join(" ") }
})

describe("a write that a crash interrupts", () => {
  const appended = writeOf(entriesOf(2, 3, 5), { term: 2, votedFor: "n2" })

  it.effect("keeps its first units: term and vote first, then its entries one by one", () =>
    Effect.gen(function*() {
      const found: Array<string> = []
      for (const units of [0, 1, 2, 3, 4, 5, 1000]) {
        const { ids, term } = yield* torn(appended, units)
        found.push(`${units}: term ${term}, ${ids}`)
      }
      assert.deepStrictEqual(found, [
        "0: term 1, 1.1 1.2",
        "1: term 2, 1.1 1.2",
        "2: term 2, 1.1 1.2 2.3",
        "3: term 2, 1.1 1.2 2.3 2.4",
        "4: term 2, 1.1 1.2 2.3 2.4 2.5",
        "5: term 2, 1.1 1.2 2.3 2.4 2.5",
        "1000: term 2, 1.1 1.2 2.3 2.4 2.5"
      ])
    }))

  it.effect("without a term and a vote keeps its first entries", () =>
    Effect.gen(function*() {
      const { ids, term } = yield* torn(writeOf(entriesOf(1, 3, 5)), 2)
      assert.deepStrictEqual({ ids, term }, { ids: "1.1 1.2 1.3 1.4", term: 1 })
    }))

  it.effect("replaces all entries from its first one once that is durable", () =>
    Effect.gen(function*() {
      const replaced = writeOf(entriesOf(2, 1, 2))
      assert.strictEqual((yield* torn(replaced, 0)).ids, "1.1 1.2")
      assert.strictEqual((yield* torn(replaced, 1)).ids, "2.1")
    }))

  it.effect("can be continued after its last durable entry", () =>
    Effect.gen(function*() {
      const { disk } = yield* torn(appended, 2)
      const layer = StorageMemory.layer({ disk })
      yield* session(layer, (storage, recovered) => {
        assert.strictEqual(recovered.entries.length, 3)
        return storage.persist(writeOf(entriesOf(3, 4, 6), { term: 3, votedFor: "n3" }))
      })
      const { entries, hardState } = yield* reopen(layer)
      assert.deepStrictEqual(hardState, { term: 3, votedFor: "n3" })
      assert.deepStrictEqual(
        plain(entries),
        plain([...entriesOf(1, 1, 2), ...entriesOf(2, 3, 3), ...entriesOf(3, 4, 6)])
      )
    }))

  it.effect("keeps earlier pending writes, and loses later ones", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      const layer = StorageMemory.layer({ disk })
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          disk.syncDelayMs = 10
          for (const [first, last] of [[1, 2], [3, 4], [5, 6]] as const) {
            yield* Effect.forkChild(storage.persist(writeOf(entriesOf(1, first, last))), { startImmediately: true })
          }
          yield* disk.tear(3)
          disk.syncDelayMs = 0
        }))
      assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(1, 1, 3)))
    }))

  it.effect("changes nothing if no write is pending", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      const layer = StorageMemory.layer({ disk })
      yield* session(layer, (storage) => Effect.andThen(storage.persist(writeOf(entriesOf(1, 1, 2))), disk.tear(5)))
      assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(1, 1, 2)))
    }))

  it.effect("takes the disk from its layer, as any crash does", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      const layer = StorageMemory.layer({ disk })
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* disk.tear(0)
          yield* session(layer, (next) => next.persist(writeOf(entriesOf(2, 1, 1))))
          const late = yield* Effect.forkChild(storage.persist(writeOf(entriesOf(1, 1, 1))))
          yield* TestClock.adjust(1000)
          assert.isUndefined(late.pollUnsafe())
        }))
      assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(2, 1, 1)))
    }))
})

describe("a disk", () => {
  it.effect("reports as durable only what a crash would leave while a write is pending", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      yield* session(StorageMemory.layer({ disk }), (storage) =>
        Effect.gen(function*() {
          disk.syncDelayMs = 10
          const inFlight = yield* Effect.forkChild(storage.persist(writeOf(entriesOf(1, 1, 2), {
            term: 1,
            votedFor: "n1"
          })))
          yield* TestClock.adjust(9)
          assert.strictEqual(disk.durable().hardState.term, 0)
          assert.deepStrictEqual(plain(disk.durable().entries), [])
          yield* TestClock.adjust(1)
          yield* Fiber.join(inFlight)
          assert.deepStrictEqual(disk.durable().hardState, { term: 1, votedFor: "n1" })
          assert.deepStrictEqual(plain(disk.durable().entries), plain(entriesOf(1, 1, 2)))
        }))
    }))

  it.effect("with an unreadable sector fails its recovery as Corrupt, and has all data once the sector is readable", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      const layer = StorageMemory.layer({ disk })
      yield* session(layer, (storage) => storage.persist(writeOf(entriesOf(1, 1, 2))))
      disk.isUnreadable = true
      for (const attempt of [1, 2]) {
        const error = yield* Effect.flip(reopen(layer))
        assert.strictEqual(error.reason, "Corrupt", `attempt ${attempt}`)
        assert.include(error.message, "cannot be read")
      }
      disk.isUnreadable = false
      assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(1, 1, 2)))
    }))

  it.effect("with nextFailure fails only the next sync, and works again for the next layer", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      const layer = StorageMemory.layer({ disk })
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          disk.syncDelayMs = 10
          const inFlight = yield* Effect.forkChild(Effect.flip(storage.persist(writeOf(entriesOf(1, 1, 1)))))
          yield* TestClock.adjust(5)
          disk.nextFailure = "DiskFull"
          yield* TestClock.adjust(5)
          assert.strictEqual((yield* Fiber.join(inFlight)).reason, "DiskFull")
          assert.isUndefined(disk.nextFailure)
          disk.syncDelayMs = 0
        }))
      yield* session(layer, (storage) => storage.persist(writeOf(entriesOf(2, 1, 2))))
      assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(2, 1, 2)))
    }))

  it.effect("can keep a part of the write whose sync failed", () =>
    Effect.gen(function*() {
      const disk = makeDisk()
      const layer = StorageMemory.layer({ disk })
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          disk.nextFailure = "Failed"
          yield* Effect.flip(storage.persist(writeOf(entriesOf(1, 1, 3))))
          assert.deepStrictEqual(plain(disk.durable().entries), [])
          yield* disk.tear(2)
        }))
      assert.deepStrictEqual(plain((yield* reopen(layer)).entries), plain(entriesOf(1, 1, 2)))
    }))
})
