/**
 * Tests the reserved end of a segment, and writes that wait for the next segment.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import * as StorageFile from "../../../../src/layers/storage/StorageFile.ts"
import type { Storage } from "../../../../src/services/Storage.ts"
import { idOf, save } from "../../../contracts/sentSnapshots.ts"
import { entryAt, initial, session, writeOf } from "../../../contracts/storage.ts"
import { until } from "../../connectionEnds.ts"
import { failing, quietly, temporaryDirectory } from "../../storageDirectory.ts"

const segmentBytes = 16 << 10
const layerOf = (directory: string) => StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes })

/** Returns true for all writes except those that fill a new segment with zeros. */
const zeros = (_fd: unknown, _bytes: unknown, _from: unknown, length: unknown) => Number(length) < segmentBytes

const filesIn = (directory: string) => Fs.readdirSync(directory).filter((name) => name.endsWith(".wal")).length

/**
 * Writes entries from index `first` on until no more of them fit, and returns the index of the last
 * one.
 */
const fill = Effect.fnUntraced(function*(storage: Storage["Service"], first: number, position: () => number) {
  let index = first
  for (const size of [1000, 100, 10]) {
    for (;;) {
      const before = position()
      const writing = yield* Effect.forkChild(storage.persist(writeOf([entryAt(1, index, size)])), {
        startImmediately: true
      })
      yield* until("it is written, or waits", () => writing.pollUnsafe() !== undefined || position() > before)
      if (writing.pollUnsafe() === undefined) {
        yield* Fiber.interrupt(writing)
        break
      }
      index++
    }
  }
  return index - 1
})

describe("the end of a segment, on a full disk", () => {
  it.live("is reserved for votes and compaction, which frees space", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* session(layerOf(directory), (storage) =>
        Effect.scoped(Effect.gen(function*() {
          yield* storage.persist(writeOf([entryAt(1, 1, 6000)], { term: 1, votedFor: "n2" }))
          for (let i = 2; i <= 8; i++) yield* storage.persist(writeOf([entryAt(1, i, 6000)]))
          const full = yield* failing("write", "ENOSPC", zeros)
          const last = yield* fill(storage, 9, full.calls)
          yield* save(storage, idOf(1, last), "the state")
          yield* storage.persist(writeOf([], { term: 2, votedFor: "n3" }))
          const before = filesIn(directory)
          yield* storage.compact({ prev: idOf(1, last), configuration: initial })
          assert.isBelow(filesIn(directory), before)
        })))
    }).pipe(quietly), { tags: "slow", timeout: 60_000 })

  it.live(
    "a call that waits for the next segment keeps waiting when a larger one replaces it",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* session(layerOf(directory), (storage) =>
          Effect.gen(function*() {
            const full = yield* Scope.make()
            const { calls } = yield* Scope.provide(failing("write", "ENOSPC", zeros), full)
            yield* storage.persist(writeOf([entryAt(1, 1, 100)], { term: 1, votedFor: "n2" }))
            const last = yield* fill(storage, 2, calls)
            yield* save(storage, idOf(1, last), "the state")
            for (let term = 2, fits = true; fits; term++) {
              const before = calls()
              const writing = yield* Effect.forkChild(storage.persist(writeOf([], { term, votedFor: "n2" })), {
                startImmediately: true
              })
              yield* until("it is written, or waits", () => writing.pollUnsafe() !== undefined || calls() > before)
              fits = writing.pollUnsafe() !== undefined
              yield* Fiber.interrupt(writing)
            }
            const compacting = yield* Effect.forkChild(
              Effect.exit(storage.compact({ prev: idOf(1, last), configuration: initial })),
              { startImmediately: true }
            )
            const writing = yield* Effect.forkChild(
              Effect.exit(storage.persist(writeOf([entryAt(1, last + 1, 40_000)]))),
              { startImmediately: true }
            )
            const before = calls()
            yield* until("a larger file is tried", () => calls() > before)
            yield* Scope.close(full, Exit.void)
            assert.isTrue(Exit.isSuccess(yield* Fiber.join(compacting)), "the compaction")
            assert.isTrue(Exit.isSuccess(yield* Fiber.join(writing)), "the entry")
          }))
      }).pipe(quietly),
    { tags: "slow", timeout: 60_000 }
  )

  it.live(
    "a full disk that then fails no longer counts as full, and the next write gets the error",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* session(layerOf(directory), (storage) =>
          Effect.gen(function*() {
            yield* Effect.scoped(Effect.gen(function*() {
              yield* failing("write", "ENOSPC", zeros)
              yield* storage.persist(writeOf([entryAt(1, 1, 7000)], { term: 1, votedFor: "n2" }))
              yield* until("the disk is full", () => !storage.hasRoom())
            }))
            yield* Effect.scoped(Effect.gen(function*() {
              const broken = yield* failing("write", "EIO", zeros)
              yield* until("the disk fails", () => broken.calls() > 0)
            }))
            yield* until("it is not full any more", storage.hasRoom)
            assert.include((yield* Effect.flip(storage.persist(writeOf([entryAt(1, 2, 10)])))).message, "EIO")
          }))
      }).pipe(quietly),
    60_000
  )
})
