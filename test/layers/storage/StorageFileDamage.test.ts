/**
 * Tests which damage recovery repairs and which it refuses, byte by byte. The rules are in the
 * header of `storage/wal/Record.ts`.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { entriesOf, entryAt, plain, reopen, session, writeOf } from "../../contracts/storage.ts"
import {
  changed,
  type Image,
  imageOf,
  isSameImage,
  quietly,
  recoverOnly,
  restore,
  temporaryDirectory
} from "../storageDirectory.ts"

const segmentBytes = 5120
const headerBytes = 4096
const closingAt = headerBytes - 512
const firstFile = "000000000000001.wal"
const layerOf = (directory: string) => StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes })

/** Returns the offsets of the records in a file, which are found by its mark. */
const recordsOf = (bytes: Buffer): ReadonlyArray<number> => {
  const starts: Array<number> = []
  for (let at = headerBytes; bytes.subarray(at, at + 8).equals(bytes.subarray(28, 36));) {
    starts.push(at)
    at += Math.ceil((28 + bytes.readUInt32BE(at + 16)) / 8) * 8
  }
  return starts
}

const fileOf = (image: Image, name = firstFile): Buffer => image.get(name) ?? assert.fail(`no file ${name}`)

/**
 * Creates the directory of a server that stored `before` and then entries 4 to 6, with its image at
 * a crash.
 */
const crashed = Effect.gen(function*() {
  const directory = yield* temporaryDirectory
  const image = yield* session(layerOf(directory), (storage) =>
    Effect.gen(function*() {
      yield* storage.persist(before)
      yield* storage.persist(writeOf(entriesOf(2, 4, 6, 12), { term: 2, votedFor: "n3" }))
      return imageOf(directory)
    }))
  return { directory, image }
})
const before = writeOf(entriesOf(1, 1, 3, 12), { term: 1, votedFor: "n2" })

const refusal = Effect.fnUntraced(function*(directory: string, image: Image, what: string) {
  restore(directory, image)
  const error = yield* Effect.flip(recoverOnly(directory))
  assert.isTrue(isSameImage(imageOf(directory), image), `${what}: the refused directory was changed`)
  return error
})

describe("StorageFile, with a torn tail", () => {
  it.live("removes the last record if its end is missing, and keeps all earlier ones", () =>
    Effect.gen(function*() {
      const { directory, image } = yield* crashed
      const start = recordsOf(fileOf(image)).at(-1) ?? 0
      const end = fileOf(image).findLastIndex((byte) => byte !== 0) + 1
      assert.isAbove(end - start, 80)
      for (let at = start; at < end; at++) {
        restore(directory, changed(image, firstFile, (bytes) => void bytes.fill(0, at)))
        const recovered = yield* recoverOnly(directory)
        assert.deepStrictEqual(plain(recovered.entries), plain(before.entries), `zeros from byte ${at}`)
        assert.deepStrictEqual(recovered.hardState, before.hardState)
        assert.isTrue(fileOf(imageOf(directory)).subarray(start).every((byte) => byte === 0), "the tail is zeroed")
      }
    }).pipe(quietly))

  it.live("removes the last record if any of its sectors are missing", () =>
    Effect.gen(function*() {
      const { directory } = yield* crashed
      yield* session(layerOf(directory), (storage) => storage.persist(writeOf([entryAt(2, 7, 40)])))
      const image = yield* session(
        layerOf(directory),
        (storage) =>
          Effect.as(storage.persist(writeOf(entriesOf(3, 8, 9, 900))), imageOf(directory)).pipe(
            Effect.map(() => imageOf(directory))
          )
      )
      const [name, bytes] = [...image].at(-1) ?? assert.fail("no file")
      const start = recordsOf(bytes).at(-1) ?? 0
      const end = bytes.findLastIndex((byte) => byte !== 0) + 1
      const sectors = Array.from(
        { length: Math.ceil(end / 512) - Math.floor(start / 512) },
        (_, i) => Math.floor(start / 512) + i
      )
      assert.isAbove(sectors.length, 3)
      for (let missing = 1; missing < 2 ** sectors.length; missing++) {
        restore(
          directory,
          changed(image, name, (copy) => {
            for (const [i, sector] of sectors.entries()) {
              if ((missing >> i & 1) === 1) {
                copy.fill(0, Math.max(start, sector * 512), Math.min(end, (sector + 1) * 512))
              }
            }
          })
        )
        const { entries } = yield* recoverOnly(directory)
        assert.strictEqual(entries.at(-1)?.index, 7, `without ${missing}`)
      }
    }).pipe(quietly))

  it.live("refuses the last record if any of its bytes is changed, even without a later record", () =>
    Effect.gen(function*() {
      const { directory, image } = yield* crashed
      const start = recordsOf(fileOf(image)).at(-1) ?? 0
      const end = fileOf(image).findLastIndex((byte) => byte !== 0) + 1
      for (let at = start; at < end; at++) {
        const flipped = changed(image, firstFile, (bytes) => void bytes.writeUInt8(bytes.readUInt8(at) ^ 0x10, at))
        const error = yield* refusal(directory, flipped, `byte ${at}`)
        assert.strictEqual(error.reason, "Corrupt", `byte ${at}`)
        assert.include(error.message, `${directory}/${firstFile} is damaged at byte ${start}:`)
      }
    }))

  it.live("refuses the same damage after a clean stop", () =>
    Effect.gen(function*() {
      const { directory } = yield* crashed
      const image = imageOf(directory)
      const starts = recordsOf(fileOf(image))
      assert.strictEqual(starts.length, 4)
      for (let at = starts[2] ?? 0; at < (starts[3] ?? 0); at++) {
        const flipped = changed(image, firstFile, (bytes) => void bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at))
        assert.strictEqual((yield* refusal(directory, flipped, `byte ${at}`)).reason, "Corrupt", `byte ${at}`)
      }
    }))
})

describe("StorageFile, with damage to durable data", () => {
  it.live(
    "refuses any flipped byte of a header or an earlier record, reports its offset, and changes nothing",
    () =>
      Effect.gen(function*() {
        const { directory, image } = yield* crashed
        const starts = recordsOf(fileOf(image))
        const end = starts.at(-1) ?? 0
        assert.strictEqual(starts.length, 3)
        // A closing begins with the file's random mark. If the flipped bit produced the mark's
        // first byte there, recovery would see a torn closing, and report a missing next file.
        const bit = fileOf(image).readUInt8(28) === 0x80 ? 0x40 : 0x80
        for (let at = 0; at < end; at++) {
          const flipped = changed(image, firstFile, (bytes) => void bytes.writeUInt8(bytes.readUInt8(at) ^ bit, at))
          const error = yield* refusal(directory, flipped, `byte ${at}`)
          const where = [closingAt, ...starts].findLast((start) => start <= at) ?? 0
          assert.strictEqual(error.reason, "Corrupt", `byte ${at}: ${error.message}`)
          assert.include(error.message, `${directory}/${firstFile} is damaged at byte ${where}:`)
          assert.include(error.message, "never start it under its id with an empty directory")
        }
      }),
    { tags: "long/faults", timeout: 120_000 }
  )

  it.live("refuses an earlier record that is zeroed, partly or completely", () =>
    Effect.gen(function*() {
      const { directory, image } = yield* crashed
      const [first = 0, second = 0, third = 0] = recordsOf(fileOf(image))
      for (const [from, to] of [[first, second], [second, third], [first, third], [first + 8, second - 9]] as const) {
        const zeroed = changed(image, firstFile, (bytes) => void bytes.fill(0, from, to))
        assert.strictEqual((yield* refusal(directory, zeroed, `${from} to ${to}`)).reason, "Corrupt")
      }
    }))

  it.live("refuses a file whose size has changed", () =>
    Effect.gen(function*() {
      const { directory, image } = yield* crashed
      for (const size of [0, 100, headerBytes, segmentBytes - 1, segmentBytes + 1]) {
        const resized = changed(image, firstFile, (bytes) => Buffer.concat([bytes, Buffer.alloc(1)]).subarray(0, size))
        const error = yield* refusal(directory, resized, `${size} bytes`)
        assert.strictEqual(error.reason, "Corrupt")
        assert.include(error.message, `${size} bytes`)
      }
    }))

  it.live("refuses a missing file, a damaged end of an older file, and files out of order", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          for (let i = 1; i <= 8; i++) yield* storage.persist(writeOf(entriesOf(1, i, i, 400)))
        }))
      const image = imageOf(directory)
      const names = [...image.keys()]
      const [first = "", second = "", third = ""] = names
      assert.isAbove(names.length, 3)
      for (const missing of [first, second, third, names.at(-1) ?? ""]) {
        const without = new Map([...image].filter(([name]) => name !== missing))
        assert.strictEqual((yield* refusal(directory, without, `without ${missing}`)).reason, "Corrupt")
      }
      const lastRecord = recordsOf(fileOf(image, second)).at(-1) ?? 0
      const cut = changed(image, second, (bytes) => void bytes.fill(0, lastRecord))
      const torn = changed(image, second, (bytes) => void bytes.fill(0, lastRecord + 40))
      const garbage = changed(image, second, (bytes) => void bytes.fill(7, bytes.length - 3))
      const swapped = new Map([...image, [second, fileOf(image, third)], [third, fileOf(image, second)]])
      for (const [what, damaged] of Object.entries({ cut, torn, garbage, swapped })) {
        const error = yield* refusal(directory, damaged, what)
        assert.strictEqual(error.reason, "Corrupt", what)
        assert.include(error.message, second, what)
      }
    }))

  it.live("never mistakes a client's value for a record, not even a copy of the file", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const image = yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          yield* storage.persist(before)
          const copy = Buffer.concat([fileOf(imageOf(directory)), fileOf(imageOf(directory)).subarray(headerBytes)])
          const payload = { _tag: "Command", bytes: copy } as const
          yield* storage.persist(writeOf([{ term: 1, index: 4, payload }]))
          return imageOf(directory)
        }))
      const [, name = ""] = [...image.keys()]
      restore(directory, changed(image, name, (bytes) => void bytes.fill(0, headerBytes, headerBytes + 512)))
      assert.deepStrictEqual(plain((yield* recoverOnly(directory)).entries), plain(before.entries))
      yield* reopen(layerOf(directory))
    }).pipe(quietly))
})
