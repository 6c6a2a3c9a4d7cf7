/**
 * Tests a storage on a full disk. Writes that still fit succeed, others wait for room, and no
 * acknowledged data is lost.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import type { Storage } from "../../../src/services/Storage.ts"
import { idOf, receive, save, sent } from "../../contracts/sentSnapshots.ts"
import { entriesOf, entryAt, initial, plain, reopen, session, writeOf } from "../../contracts/storage.ts"
import { failing, quietly, temporaryDirectory } from "../storageDirectory.ts"

const segmentBytes = 16 << 10
const layerOf = (directory: string) => StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes })

const until = (isTrue: () => boolean) =>
  Effect.sync(isTrue).pipe(
    Effect.filterOrFail((now) => now, () => "not yet"),
    Effect.retry({ schedule: Schedule.spaced(5), times: 4000 }),
    Effect.orDie
  )

/**
 * Until `free` runs, no file of a segment's size can be written. Smaller writes still have room.
 */
const fullDisk = Effect.gen(function*() {
  const scope = yield* Scope.make()
  yield* Scope.provide(failing("write", "ENOSPC", (_fd, _bytes, _from, length) => Number(length) < segmentBytes), scope)
  const free = Scope.close(scope, Exit.void)
  yield* Effect.addFinalizer(() => free)
  return { free }
})

/**
 * Writes entries 1 and 2, which fill more than half of the first segment, on a disk that has no
 * room for another one.
 */
const filled = Effect.fnUntraced(function*(storage: Storage["Service"]) {
  assert.isTrue(storage.hasRoom())
  const { free } = yield* fullDisk
  yield* storage.persist(writeOf([entryAt(1, 1, 4000)], { term: 1, votedFor: "n2" }))
  yield* storage.persist(writeOf([entryAt(1, 2, 4000)]))
  yield* until(() => !storage.hasRoom())
  return { free }
})

describe("StorageFile, when its disk is full", () => {
  it.live(
    "reports it early, writes what fits into the current segment, delays other writes, and continues by itself",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* session(layerOf(directory), (storage) =>
          Effect.scoped(Effect.gen(function*() {
            const { free } = yield* filled(storage)
            yield* storage.persist(writeOf([], { term: 2, votedFor: "n3" }))
            const waiting = yield* Effect.forkChild(storage.persist(writeOf([entryAt(2, 3, 4000)])))
            yield* save(storage, idOf(1, 1), "the state at one")
            // A compaction does not queue behind waiting writes, because it may free the space that
            // they need.
            yield* storage.compact({ prev: idOf(1, 1), configuration: initial })
            assert.isUndefined(waiting.pollUnsafe())
            assert.isFalse(storage.hasRoom())
            yield* free
            yield* Fiber.join(waiting)
            assert.isTrue(storage.hasRoom())
            yield* storage.persist(writeOf([entryAt(2, 4, 10)]))
          })))
        const recovered = yield* reopen(layerOf(directory))
        assert.deepStrictEqual(recovered.hardState, { term: 2, votedFor: "n3" })
        assert.deepStrictEqual(recovered.prev, idOf(1, 1))
        assert.deepStrictEqual(
          plain(recovered.entries),
          plain([entryAt(1, 2, 4000), entryAt(2, 3, 4000), entryAt(2, 4, 10)])
        )
        assert.deepStrictEqual(Fs.readdirSync(directory).filter((name) => name.endsWith(".tmp")), [])
      }).pipe(quietly),
    60_000
  )

  for (const sizeBytes of [2200, 3000]) {
    it.live(
      `installs a snapshot together with ${sizeBytes} bytes of entries, or delays both`,
      () =>
        Effect.gen(function*() {
          const directory = yield* temporaryDirectory
          const incoming = sent(idOf(3, 9), "the state at nine")
          yield* session(layerOf(directory), (storage) =>
            Effect.scoped(Effect.gen(function*() {
              const { free } = yield* filled(storage)
              yield* receive(storage, incoming)
              const write = writeOf(
                [entryAt(3, 10, sizeBytes)],
                { term: 3, votedFor: undefined },
                { snapshot: incoming.snapshot, keepsLog: false }
              )
              const installing = yield* Effect.forkChild(storage.persist(write))
              yield* Effect.sleep(100)
              yield* free
              yield* Fiber.join(installing)
            })))
          assert.deepStrictEqual(plain((yield* reopen(layerOf(directory))).entries), plain([entryAt(3, 10, sizeBytes)]))
        }).pipe(quietly),
      60_000
    )
  }

  it.live("has written nothing of a waiting write when it is stopped, and starts again", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* Effect.scoped(Effect.gen(function*() {
        yield* session(layerOf(directory), (storage) =>
          Effect.gen(function*() {
            yield* filled(storage)
            const waiting = yield* Effect.forkChild(storage.persist(writeOf([entryAt(1, 3, 4000)])))
            yield* storage.persist(writeOf([]))
            yield* Fiber.interrupt(waiting)
          }))
        const { entries } = yield* reopen(layerOf(directory))
        assert.deepStrictEqual(plain(entries), plain(entriesOf(1, 1, 2, 4000)))
      }))
      assert.deepStrictEqual(Fs.readdirSync(directory), ["000000000000001.wal"])
    }).pipe(quietly), 60_000)

  it.live(
    "completes a write that is larger than a segment once the disk has room, and other calls do not prevent that",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* session(layerOf(directory), (storage) =>
          Effect.scoped(Effect.gen(function*() {
            const { free } = yield* filled(storage)
            const waiting = yield* Effect.forkChild(storage.persist(writeOf([entryAt(1, 3, 50_000)])))
            yield* storage.compact({ prev: idOf(0, 0), configuration: initial })
            yield* free
            yield* Fiber.join(waiting)
            yield* storage.persist(writeOf([entryAt(1, 4, 10)]))
          })))
        const { entries } = yield* reopen(layerOf(directory))
        assert.deepStrictEqual(plain(entries.slice(2)), plain([entryAt(1, 3, 50_000), entryAt(1, 4, 10)]))
      }).pipe(quietly),
    60_000
  )

  it.live(
    "installs a received snapshot only once there is room for the log after it",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        const incoming = sent(idOf(3, 9), "the state at nine")
        const names = () => Fs.readdirSync(directory).filter((name) => /received|snapshot/.test(name))
        yield* session(layerOf(directory), (storage) =>
          Effect.scoped(Effect.gen(function*() {
            const { free } = yield* filled(storage)
            assert.isUndefined(yield* receive(storage, incoming))
            const write = writeOf(
              [entryAt(3, 10, 6000)],
              { term: 3, votedFor: undefined },
              { snapshot: incoming.snapshot, keepsLog: false }
            )
            const waiting = yield* Effect.forkChild(storage.persist(write))
            yield* storage.compact({ prev: idOf(0, 0), configuration: initial })
            assert.deepStrictEqual(names(), ["000000000000009-3.received"])
            yield* free
            yield* Fiber.join(waiting)
            assert.deepStrictEqual(names(), ["000000000000009-3.snapshot"])
          })))
        const { entries, hardState, prev } = yield* reopen(layerOf(directory))
        assert.deepStrictEqual([hardState.term, prev, plain(entries)], [3, idOf(3, 9), plain([entryAt(3, 10, 6000)])])
      }).pipe(quietly),
    60_000
  )

  /** Makes every write fail, even into existing files, as on copy-on-write file systems. */
  const copyOnWrite = Effect.gen(function*() {
    const scope = yield* Scope.make()
    const { calls } = yield* Scope.provide(failing("write", "ENOSPC"), scope)
    const free = Scope.close(scope, Exit.void)
    yield* Effect.addFinalizer(() => free)
    return { calls, free }
  })

  it.live(
    "delays a write into the current segment until there is room, and acknowledges it once it is durable",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* session(layerOf(directory), (storage) =>
          Effect.scoped(Effect.gen(function*() {
            yield* storage.persist(writeOf([entryAt(1, 1, 100)], { term: 1, votedFor: "n2" }))
            const { calls, free } = yield* copyOnWrite
            const waiting = yield* Effect.forkChild(storage.persist(writeOf([entryAt(1, 2, 100)])))
            yield* until(() => calls() > 1)
            assert.isFalse(storage.hasRoom())
            assert.isUndefined(waiting.pollUnsafe())
            yield* free
            yield* Fiber.join(waiting)
            assert.isTrue(storage.hasRoom())
            yield* storage.persist(writeOf([entryAt(1, 3, 100)]))
          })))
        assert.deepStrictEqual(plain((yield* reopen(layerOf(directory))).entries), plain(entriesOf(1, 1, 3, 100)))
      }).pipe(quietly),
    60_000
  )

  it.live(
    "can stop while a write waits for room, and has all acknowledged entries at the next start",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* Effect.scoped(Effect.gen(function*() {
          const { free } = yield* session(layerOf(directory), (storage) =>
            Effect.gen(function*() {
              yield* storage.persist(writeOf([entryAt(1, 1, 100)], { term: 1, votedFor: "n2" }))
              const disk = yield* copyOnWrite
              const waiting = yield* Effect.forkChild(storage.persist(writeOf([entryAt(1, 2, 100)])))
              yield* until(() => !storage.hasRoom())
              yield* Fiber.interrupt(waiting)
              assert.strictEqual((yield* Effect.flip(storage.persist(writeOf([entryAt(1, 2, 100)])))).reason, "Failed")
              return disk
            }))
          yield* free
          assert.deepStrictEqual(plain((yield* reopen(layerOf(directory))).entries), plain([entryAt(1, 1, 100)]))
        }))
      }).pipe(quietly),
    60_000
  )

  it.live("does not start in a new directory, and gives the reason", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* Effect.scoped(Effect.gen(function*() {
        yield* failing("write", "ENOSPC")
        const error = yield* Effect.flip(reopen(layerOf(directory)))
        assert.strictEqual(error.reason, "DiskFull")
        assert.include(error.message, "the disk is full (ENOSPC). Free space")
      }))
      assert.deepStrictEqual(Fs.readdirSync(directory), [])
      yield* reopen(layerOf(directory))
    }).pipe(quietly), 60_000)
})
