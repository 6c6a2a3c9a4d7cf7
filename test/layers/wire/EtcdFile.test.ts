/** Backups that clients of etcd have saved. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as EtcdFile from "../../../src/layers/wire/EtcdFile.ts"

const fileWith = (backup: Uint8Array, keys: number) => {
  const { bytes, sizeBytes } = EtcdFile.wrap(Stream.succeed(backup), { backupBytes: backup.length, keys, revision: 77 })
  return Effect.map(Stream.runCollect(bytes), (pieces) => ({ file: Buffer.concat(pieces), sizeBytes }))
}

const placeIn = (file: Uint8Array): EtcdFile.Place | undefined => {
  const finder = EtcdFile.finder(file.length)
  for (let at = 0; at < file.length; at += 1000) finder.add(file.subarray(at, at + 1000))
  return finder.place()
}

const readUInt64 = (bytes: Buffer, at: number): number => Number(bytes.readBigUInt64LE(at))

/** Returns the pages that belong to a page, and its rows. */
const readPage = (file: Buffer, id: number) => ({
  id: readUInt64(file, 4096 * id),
  rows: file.readUInt16LE(4096 * id + 10),
  pages: 1 + file.readUInt32LE(4096 * id + 12)
})

describe("a file for clients of etcd", () => {
  it.effect("contains the backup, whatever its length", () =>
    Effect.gen(function*() {
      for (const length of [0, 1, 4083, 4084, 4085, 4096, 10_000]) {
        // Zeros at the end of a backup are not padding.
        const backup = Buffer.concat([Buffer.alloc(Math.ceil(length / 2), 7), Buffer.alloc(Math.floor(length / 2))])
        const { file, sizeBytes } = yield* fileWith(backup, 3)
        assert.strictEqual(file.length, sizeBytes)
        assert.isTrue(EtcdFile.mayBe(file.length))
        const { length: found, offset } = placeIn(file) ?? { offset: 0, length: 0 }
        assert.deepStrictEqual(file.subarray(offset, offset + found), backup)
        file[file.length - 100] = 1
        assert.deepStrictEqual(placeIn(file), { offset: 0, length: file.length })
      }
    }))

  it.effect("has a row for each key, and every page belongs to one bucket", () =>
    Effect.gen(function*() {
      for (const keys of [1, 65_535, 65_536, 200_000]) {
        const { file } = yield* fileWith(Buffer.alloc(5000), keys)
        // The number of all pages, in the first meta page.
        const pagesInAll = readUInt64(file, 16 + 40)
        assert.strictEqual(file.length, 4096 * pagesInAll + 32)
        let id = 3 + readPage(file, 3).pages
        let rows = 0
        while (id < pagesInAll) {
          const page = readPage(file, id)
          assert.strictEqual(page.id, id)
          rows += page.rows
          id += page.pages
        }
        assert.deepStrictEqual([id, rows], [pagesInAll, keys])
      }
    }))
})
