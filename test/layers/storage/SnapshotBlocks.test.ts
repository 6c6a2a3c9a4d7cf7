/**
 * Tests a storage that verifies the blocks of its snapshot as they are read.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { join } from "node:path"
import { blockBytes, Verifying } from "../../../src/layers/storage/SnapshotBlocks.ts"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import * as SnapshotSeek from "../../../src/services/snapshot-content/SnapshotSeek.ts"
import type { Storage } from "../../../src/services/Storage.ts"
import { idOf, readLatest, receive, save, sent, textOf } from "../../contracts/sentSnapshots.ts"
import { entriesOf, initial, session, writeOf } from "../../contracts/storage.ts"
import { quietly, temporaryDirectory } from "../storageDirectory.ts"

const layerOf = (directory: string, verifying: Verifying = "Blocks") =>
  Layer.provide(
    StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes: 5120 }),
    Layer.succeed(Verifying, verifying)
  )

const six = "000000000000006-1.snapshot"
const sums = "000000000000006-1.checksums"
const state = "0123456789".repeat(100_000)
const inThirdBlock = 2 * blockBytes + 5

/** Returns a directory with entries 6 to 9 and a snapshot of four blocks at 6. */
const stopped = Effect.fnUntraced(function*(verifying: Verifying = "Blocks", text = state) {
  const directory = yield* temporaryDirectory
  yield* session(layerOf(directory, verifying), (storage) =>
    Effect.gen(function*() {
      yield* storage.persist(writeOf(entriesOf(1, 1, 9), { term: 2, votedFor: "n2" }))
      yield* save(storage, idOf(1, 6), text)
      yield* storage.compact({ prev: idOf(1, 5), configuration: initial })
    }))
  return directory
})

const flip = (path: string, at: number): void => {
  const bytes = Fs.readFileSync(path)
  const position = at < 0 ? bytes.length + at : at
  bytes.writeUInt8(bytes.readUInt8(position) ^ 0x20, position)
  Fs.writeFileSync(path, bytes)
}

const damageAtStart = (directory: string, verifying?: Verifying) =>
  session(layerOf(directory, verifying), (_, { damage }) => Effect.succeed(damage))

const contentOf = (storage: Storage["Service"]) =>
  Effect.map(storage.openSnapshot, (reader) => reader?.content ?? assert.fail("no snapshot"))

const lastOf = (storage: Storage["Service"], bytes: number) =>
  Effect.scoped(Effect.flatMap(
    contentOf(storage),
    (content) => textOf(SnapshotSeek.of(content)?.(bytes) ?? assert.fail("no jumps"))
  ))

const checked = (storage: Storage["Service"]) => storage.checkSnapshot ?? assert.fail("no check")

describe("a storage that verifies blocks", () => {
  it.live("returns the content and any end of it", () =>
    Effect.gen(function*() {
      yield* session(layerOf(yield* stopped()), (storage) =>
        Effect.gen(function*() {
          assert.isTrue((yield* readLatest(storage))?.text === state)
          for (const bytes of [1, 7, blockBytes, 3 * blockBytes + 1, 2 * state.length]) {
            assert.isTrue((yield* lastOf(storage, bytes)) === state.slice(-bytes), `${bytes} bytes`)
          }
          assert.isUndefined(yield* checked(storage))
        }))
    }))

  it.live("reads a snapshot whose trailer crosses the end of a block, and finds damage in it", () =>
    Effect.gen(function*() {
      const around = sent(idOf(1, 6), "").bytes.length
      for (const beyond of [0, 1, 10]) {
        const text = state.slice(0, blockBytes - around + beyond)
        const directory = yield* stopped("Blocks", text)
        assert.strictEqual(Fs.statSync(join(directory, six)).size, blockBytes + beyond)
        assert.isTrue((yield* session(layerOf(directory), readLatest))?.text === text)
        flip(join(directory, six), -1)
        assert.include(yield* damageAtStart(directory), "CRC")
      }
    }))

  it.live("starts with a damaged block, returns none of its bytes, and reports it until it is replaced", () =>
    Effect.gen(function*() {
      const directory = yield* stopped()
      flip(join(directory, six), inThirdBlock)
      yield* session(layerOf(directory), (storage, { damage }) =>
        Effect.gen(function*() {
          assert.isUndefined(damage)
          assert.strictEqual(yield* lastOf(storage, 3), "789")
          let text = ""
          const reading = Stream.runForEach(
            yield* contentOf(storage),
            (piece) => Effect.sync(() => void (text += Buffer.from(piece).toString()))
          )
          assert.strictEqual((yield* Effect.flip(reading)).reason, "Corrupt")
          assert.isTrue(text.length > blockBytes && text.length < 2 * blockBytes && state.startsWith(text))
          assert.include(yield* checked(storage), `damaged at byte ${2 * blockBytes}`)
          assert.isDefined(yield* checked(storage))
          yield* save(storage, idOf(1, 6), state)
          assert.isUndefined(yield* checked(storage))
        }).pipe(Effect.scoped))
      assert.isUndefined(yield* damageAtStart(directory, "Whole"))
    }))

  const doubts: Record<string, (directory: string) => void> = {
    "its head is damaged": (directory) => flip(join(directory, six), 30),
    "its end is missing": (directory) => Fs.truncateSync(join(directory, six), 3 * blockBytes + 9),
    "its checksums are missing": (directory) => Fs.rmSync(join(directory, sums)),
    "its checksums are empty": (directory) => Fs.truncateSync(join(directory, sums)),
    "its checksums are damaged": (directory) => flip(join(directory, sums), 12)
  }
  for (const [doubt, cause] of Object.entries(doubts)) {
    it.live(`verifies the whole snapshot at the start if ${doubt}`, () =>
      Effect.gen(function*() {
        const directory = yield* stopped()
        flip(join(directory, six), inThirdBlock)
        cause(directory)
        assert.include(yield* damageAtStart(directory), "is lost here")
      }))
  }

  it.live("verifies the whole snapshot at the start if it is asked to", () =>
    Effect.gen(function*() {
      const directory = yield* stopped()
      flip(join(directory, six), inThirdBlock)
      assert.include(yield* damageAtStart(directory, "BlocksAfterWhole"), "is lost here")
    }))

  it.live("ignores the checksums of another snapshot with the same name and size", () =>
    Effect.gen(function*() {
      const other = `${state.slice(0, inThirdBlock)}x${state.slice(inThirdBlock + 1)}`
      const directory = yield* stopped()
      const second = yield* stopped("Blocks", other)
      Fs.copyFileSync(join(second, six), join(directory, six))
      assert.isTrue((yield* session(layerOf(directory), readLatest))?.text === other)
    }))

  it.live("falls back to an earlier snapshot that a crash has left", () =>
    Effect.gen(function*() {
      const directory = yield* stopped()
      const earlier = Fs.readFileSync(join(directory, six))
      yield* session(layerOf(directory), (storage) => save(storage, idOf(1, 8), state))
      Fs.writeFileSync(join(directory, six), earlier)
      flip(join(directory, "000000000000008-1.snapshot"), inThirdBlock)
      assert.deepStrictEqual((yield* session(layerOf(directory), readLatest))?.snapshot.last, idOf(1, 6))
    }).pipe(quietly))

  it.live("doesn't let a damaged snapshot replace the log", () =>
    Effect.gen(function*() {
      const directory = yield* stopped()
      yield* session(layerOf(directory), (storage) => save(storage, idOf(2, 20), state))
      Fs.rmSync(join(directory, six), { force: true })
      flip(join(directory, "000000000000020-2.snapshot"), inThirdBlock)
      assert.lengthOf(yield* session(layerOf(directory), (_, { entries }) => Effect.succeed(entries)), 4)
    }))

  it.live("writes the checksums that a directory lacks, and other storages write none", () =>
    Effect.gen(function*() {
      const directory = yield* stopped("Whole")
      assert.notInclude(Fs.readdirSync(directory), sums)
      assert.isUndefined(yield* damageAtStart(directory))
      flip(join(directory, six), inThirdBlock)
      assert.isUndefined(yield* damageAtStart(directory))
    }))

  it.live("keeps the checksums of a received snapshot, and only those", () =>
    Effect.gen(function*() {
      const directory = yield* stopped()
      const incoming = sent(idOf(1, 8), state)
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          assert.isUndefined(yield* receive(storage, incoming, 100_001))
          yield* storage.persist(writeOf([], undefined, { snapshot: incoming.snapshot, keepsLog: true }))
          assert.isTrue((yield* readLatest(storage))?.text === state)
        }))
      Fs.rmSync(join(directory, six), { force: true })
      flip(join(directory, "000000000000008-1.snapshot"), inThirdBlock)
      assert.isUndefined(yield* damageAtStart(directory))
      const names = Fs.readdirSync(directory).filter((name) => name.endsWith(".checksums"))
      assert.deepStrictEqual(names, ["000000000000008-1.checksums"])
    }))
})
