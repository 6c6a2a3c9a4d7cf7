/**
 * Tests the closing of a segment, which shows that another one follows. It distinguishes a log
 * whose last file was deleted from one that ended there.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import Fs from "node:fs"
import * as Path from "node:path"
import { crc32 } from "node:zlib"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { entriesOf, entryAt, plain, reopen, session, writeOf } from "../../contracts/storage.ts"
import { type PowerLoss, powerLosses } from "../powerLoss.ts"
import {
  changed,
  failing,
  type Image,
  imageOf,
  isSameImage,
  memoryDirectory,
  quietly,
  recoverOnly,
  restore,
  watchChanges
} from "../storageDirectory.ts"

const layerOf = (directory: string) =>
  StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes: 5120 })

const closingAt = 4096 - 512
const firstFile = "000000000000001.wal"

/** The size of an entry that fills more than half of a segment. */
const bytes = 400
const put = (from: number, to: number) => (storage: { readonly persist: StorageFileOf["persist"] }) =>
  Effect.forEach(
    Array.from({ length: to - from + 1 }, (_, i) => from + i),
    (i) => storage.persist(writeOf([entryAt(1, i, bytes)], { term: 1, votedFor: "n2" })),
    { discard: true }
  )
type StorageFileOf = Parameters<Parameters<typeof session>[1]>[0]

const segmentsOf = (image: Image): ReadonlyArray<string> => [...image.keys()].filter((name) => name.endsWith(".wal"))
const without = (image: Image, ...gone: ReadonlyArray<string>): Image =>
  new Map([...image].filter(([name]) => !gone.includes(name)))

/** Returns the error of an effect that must fail. */
const errorOf = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.flip(Effect.andThen(effect, Effect.die(new Error("it was not refused"))))

const refusal = Effect.fnUntraced(function*(directory: string, image: Image) {
  restore(directory, image)
  const error = yield* errorOf(recoverOnly(directory))
  assert.strictEqual(error.reason, "Corrupt", error.message)
  assert.isTrue(isSameImage(imageOf(directory), image), "the refused directory was changed")
  assert.match(error.message, /Nothing was changed\..*restore it/)
  return error.message
})

describe("StorageFile, after its last file was deleted", () => {
  it.live("refuses to start and names the missing file, whether the server was stopped or killed", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const killed = yield* session(
        layerOf(directory),
        (storage) => Effect.map(put(1, 6)(storage), () => imageOf(directory))
      )
      for (const image of [killed, imageOf(directory)]) {
        const names = segmentsOf(image)
        assert.isAtLeast(names.length, 3)
        for (let left = 1; left < names.length; left++) {
          const message = yield* refusal(directory, without(image, ...names.slice(left)))
          assert.isTrue(message.startsWith(`${Path.join(directory, names[left] ?? "")} is missing:`), message)
        }
      }
    }))

  it.live("refuses to start as a whole server, too, after a restart in between", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      yield* session(layerOf(directory), put(1, 4))
      yield* session(layerOf(directory), put(5, 6))
      const image = imageOf(directory)
      restore(directory, without(image, segmentsOf(image).at(-1) ?? ""))
      const error = yield* errorOf(reopen(layerOf(directory)))
      assert.strictEqual(error.reason, "Corrupt")
      assert.include(error.message, "is missing")
    }))
})

/**
 * Returns the power losses with different segments, each with the minimum number of entries that
 * had been acknowledged. `acknowledged` has the number of changes after each acknowledgement.
 */
const distinct = (losses: ReadonlyArray<PowerLoss>, acknowledged: ReadonlyArray<number>) => {
  const seen = new Set<string>()
  return losses.flatMap(({ changes, image, what }) => {
    const least = 1 + acknowledged.filter((count) => count < changes).length
    const segments = segmentsOf(image).map((name) => `${name} ${crc32(image.get(name) ?? "")}`)
    const key = [least, ...segments].join()
    const isNew = !seen.has(key)
    seen.add(key)
    return isNew ? [{ image, least, what }] : []
  })
}

describe("StorageFile, after a power loss during a rotation", () => {
  it.live(
    "has every acknowledged entry, and detects a deleted last file after the next write",
    () =>
      Effect.gen(function*() {
        const directory = yield* memoryDirectory
        const made = yield* session(
          layerOf(directory),
          (storage) => Effect.map(put(1, 1)(storage), () => imageOf(directory))
        )
        const acknowledged: Array<number> = []
        restore(directory, made)
        const run = yield* Effect.scoped(Effect.gen(function*() {
          const changes = yield* watchChanges
          yield* session(layerOf(directory), (storage) =>
            Effect.gen(function*() {
              for (let i = 2; i <= 7; i++) {
                yield* put(i, i)(storage)
                acknowledged.push(changes.length)
              }
            }))
          return [...changes]
        }))
        assert.isAtLeast(run.filter((change) => change._tag === "Write" && change.position === closingAt).length, 3)
        let sizes = [bytes, 9000]
        for (const { image, least, what } of distinct(powerLosses(run, Path.basename(directory), made), acknowledged)) {
          restore(directory, image)
          // Alternate between an entry that fits into an empty file and one that needs a larger
          // file.
          sizes = sizes.toReversed()
          const found = yield* session(layerOf(directory), (storage, { entries }) => {
            assert.isAtLeast(entries.length, least, what)
            assert.deepStrictEqual(plain(entries), plain(entriesOf(1, 1, entries.length, bytes)), what)
            return Effect.as(storage.persist(writeOf([entryAt(1, entries.length + 1, sizes[0])])), entries.length)
          })
          const after = imageOf(directory)
          assert.strictEqual((yield* recoverOnly(directory)).entries.length, found + 1, what)
          const [, ...later] = segmentsOf(after)
          if (later.length > 0) {
            assert.include(yield* refusal(directory, without(after, later.at(-1) ?? "")), "is missing")
          }
        }
      }).pipe(quietly),
    { tags: "slow", timeout: 300_000 }
  )

  it.live("still has them after a second power loss during the repair", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const image = yield* session(
        layerOf(directory),
        (storage) => Effect.map(put(1, 2)(storage), () => imageOf(directory))
      )
      const [first = "", second = "", ...rest] = segmentsOf(image)
      assert.deepStrictEqual(rest, [])
      const torn = changed(
        changed(image, second, (file) => void file.fill(0, 4096)),
        first,
        (file) => void file.fill(0, closingAt + 9, 4096)
      )
      restore(directory, torn)
      const run = yield* Effect.scoped(Effect.gen(function*() {
        const changes = yield* watchChanges
        yield* recoverOnly(directory)
        return [...changes]
      }))
      // The name of the second file must be durable before the first one is closed.
      assert.deepStrictEqual(
        run.slice(0, 2).map(({ _tag, name }) => `${_tag} ${name}`),
        [`Sync ${Path.basename(directory)}`, `Write ${first}`]
      )
      for (const { image: left, what } of powerLosses(run, Path.basename(directory), torn)) {
        restore(directory, left)
        assert.deepStrictEqual(plain((yield* recoverOnly(directory)).entries), plain(entriesOf(1, 1, 1, bytes)), what)
      }
    }))
})

describe("StorageFile, when a file can't be closed", () => {
  it.live("acknowledges nothing more, and has all acknowledged entries at the next start", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const isOther = (...[, , , , position]: ReadonlyArray<unknown>) => position !== closingAt
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          yield* put(1, 1)(storage)
          const calls = yield* Effect.scoped(Effect.gen(function*() {
            const injected = yield* failing("write", "EIO", isOther)
            assert.strictEqual((yield* errorOf(put(2, 2)(storage))).reason, "Failed")
            return injected.calls()
          }))
          assert.strictEqual(calls, 1)
          assert.strictEqual((yield* errorOf(put(2, 2)(storage))).reason, "Failed")
        }))
      const left = imageOf(directory)
      assert.strictEqual(segmentsOf(left).length, 2)
      assert.isTrue(left.get(firstFile)?.subarray(closingAt, 4096).every((byte) => byte === 0))
      const { entries } = yield* reopen(layerOf(directory))
      assert.deepStrictEqual(plain(entries), plain(entriesOf(1, 1, 1, bytes)))
      yield* session(layerOf(directory), put(2, 2))
      const image = imageOf(directory)
      assert.include(yield* refusal(directory, without(image, segmentsOf(image).at(-1) ?? "")), "is missing")
    }))
})

describe("StorageFile, with a damaged closing", () => {
  it.live("refuses one that is erased, truncated or from another segment if the next file has records", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      yield* session(layerOf(directory), put(1, 5))
      const image = imageOf(directory)
      const [first = "", second = ""] = segmentsOf(image)
      const other = image.get(second)?.subarray(closingAt, 4096) ?? assert.fail("no second file")
      const damages: ReadonlyArray<(file: Buffer) => void> = [
        (file) => void file.fill(0, closingAt, 4096),
        (file) => void file.fill(0, closingAt + 12, 4096),
        (file) => void file.set(other, closingAt)
      ]
      for (const damage of damages) {
        assert.include(yield* refusal(directory, changed(image, first, damage)), `is damaged at byte ${closingAt}:`)
      }
    }))
})

/** Converts files to version 2, which has no closing, and whose CRC covers the whole header. */
const asVersion2 = (image: Image): Image =>
  new Map([...image].map(([name, file]) => {
    const copy = Buffer.from(file)
    copy.fill(0, closingAt, 4096)
    copy.writeUInt32BE(2, 8)
    copy.writeUInt32BE(crc32(copy.subarray(16, 4096), crc32(copy.subarray(0, 12))), 12)
    return [name, copy]
  }))

describe("StorageFile, with a directory of format version 2", () => {
  it.live("reads it, continues in its last file and in new ones, and detects that the last of those is missing", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      yield* session(layerOf(directory), put(1, 5))
      const old = asVersion2(imageOf(directory))
      restore(directory, old)
      assert.deepStrictEqual(plain((yield* reopen(layerOf(directory))).entries), plain(entriesOf(1, 1, 5, bytes)))
      yield* session(layerOf(directory), put(6, 10))
      const image = imageOf(directory)
      assert.isAtLeast(segmentsOf(image).length, segmentsOf(old).length + 2)
      for (const name of segmentsOf(old)) {
        assert.strictEqual(Fs.readFileSync(Path.join(directory, name)).readUInt32BE(8), 2)
      }
      assert.deepStrictEqual(plain((yield* reopen(layerOf(directory))).entries), plain(entriesOf(1, 1, 10, bytes)))
      assert.include(yield* refusal(directory, without(image, segmentsOf(image).at(-1) ?? "")), "is missing")
    }))
})
