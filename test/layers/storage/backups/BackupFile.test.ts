/** Backups that are written to, or read from, something other than a regular file. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { execFileSync } from "node:child_process"
import { createHash } from "node:crypto"
import * as Fs from "node:fs"
import { readFile } from "node:fs/promises"
import * as Path from "node:path"
import { vi } from "vitest"
import * as BackupFile from "../../../../src/layers/storage/backups/BackupFile.ts"
import * as EtcdFile from "../../../../src/layers/wire/EtcdFile.ts"
import { temporaryDirectory } from "../../storageDirectory.ts"

const bytes = Fs.readFileSync(
  Path.resolve(import.meta.dirname, "../../../fixtures/server-2/000000000000004-4.snapshot")
)
const write = (path: string, from = bytes) =>
  BackupFile.write(path, bytes.length, Stream.fromIterable([from.subarray(0, 10), from.subarray(10)]))

const pipe = (directory: string): string => {
  const path = Path.join(directory, "pipe")
  execFileSync("mkfifo", [path])
  return path
}

describe("a backup", () => {
  it.live("can be written to and read from a pipe", () =>
    Effect.gen(function*() {
      const path = pipe(yield* temporaryDirectory)
      const reading = yield* Effect.forkChild(Effect.promise(() => readFile(path)))
      yield* write(path)
      assert.deepStrictEqual(yield* Fiber.join(reading), bytes)
      assert.isTrue(Fs.statSync(path).isFIFO())
      const writing = yield* Effect.forkChild(write(path))
      assert.strictEqual((yield* BackupFile.open(path)).snapshot.last.index, 4)
      yield* Fiber.join(writing)
    }))

  it.live("is read from a pipe without a temporary folder if there is a spare one", () =>
    Effect.gen(function*() {
      const path = pipe(yield* temporaryDirectory)
      const spare = yield* temporaryDirectory
      yield* Effect.acquireRelease(
        Effect.sync(() => vi.stubEnv("TMPDIR", Path.join(spare, "missing"))),
        () => Effect.sync(() => vi.unstubAllEnvs())
      )
      assert.include((yield* Effect.flip(BackupFile.open(path))).message, "Set TMPDIR")
      yield* Effect.forkChild(write(path))
      assert.strictEqual((yield* BackupFile.open(path, spare)).snapshot.last.index, 4)
      assert.deepStrictEqual(Fs.readdirSync(spare), [])
    }))

  it.live("is reported as incomplete if only a part of it is written to a pipe", () =>
    Effect.gen(function*() {
      const path = pipe(yield* temporaryDirectory)
      const reading = yield* Effect.forkChild(Effect.promise(() => readFile(path)))
      const error = yield* Effect.flip(write(path, bytes.subarray(0, 100)))
      yield* Fiber.join(reading)
      assert.include(error.message, "received an incomplete backup")
    }))

  it.live("is found in the file that a client of etcd has saved", () =>
    Effect.gen(function*() {
      const file = EtcdFile.wrap(Stream.succeed(bytes), { backupBytes: bytes.length, keys: 2, revision: 4 })
      const path = Path.join(yield* temporaryDirectory, "etcd.db")
      Fs.writeFileSync(path, Buffer.concat(yield* Stream.runCollect(file.bytes)))
      const { content, contentBytes, snapshot } = yield* BackupFile.open(path)
      assert.strictEqual(snapshot.sizeBytes, bytes.length)
      const read = Buffer.concat(yield* Stream.runCollect(content))
      assert.strictEqual(read.length, contentBytes)
      assert.isTrue(bytes.includes(read))
    }))

  it.live("is not found in a file that etcd itself has saved", () =>
    Effect.gen(function*() {
      const path = Path.join(yield* temporaryDirectory, "etcd.db")
      for (const last of [0, 255]) {
        const pages = Buffer.alloc(4 * 4096, last)
        Fs.writeFileSync(path, Buffer.concat([pages, createHash("sha256").update(pages).digest()]))
        assert.include((yield* Effect.flip(BackupFile.open(path))).message, "is a backup of etcd")
      }
    }))

  it.live("replaces or creates the target of a symbolic link, and keeps the link", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const at = (name: string) => Path.join(directory, name)
      Fs.writeFileSync(at("old"), "old")
      Fs.symlinkSync("old", at("link"))
      Fs.symlinkSync("new", at("dangling"))
      yield* write(at("link"))
      yield* write(at("dangling"))
      for (const name of ["old", "new"]) assert.deepStrictEqual(Fs.readFileSync(at(name)), bytes)
      assert.deepStrictEqual([Fs.readlinkSync(at("link")), Fs.readlinkSync(at("dangling"))], ["old", "new"])
      assert.include((yield* Effect.flip(write(directory))).message, "it is a directory")
    }))
})
