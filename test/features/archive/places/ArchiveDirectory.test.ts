import { assert, describe, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { randomUUID } from "node:crypto"
import {
  existsSync,
  mkdirSync,
  readdirSync,
  statfsSync,
  statSync,
  truncateSync,
  utimesSync,
  writeFileSync
} from "node:fs"
import { type FileHandle, open } from "node:fs/promises"
import { join } from "node:path"
import * as ArchiveDirectory from "../../../../src/features/archive/places/ArchiveDirectory.ts"
import { archiveContract, namesIn, put, textOf } from "../../../contracts/archive.ts"
import { temporaryDirectory } from "../../../processes/withCluster.ts"

const prepare = Effect.map(temporaryDirectory, (root) => {
  const path = join(root, "share", "archive")
  return { root, path, archive: ArchiveDirectory.make(path) }
})

/** Runs `before` ahead of each sync of a file or a folder, until the test ends. */
const onSync = (before: (file: FileHandle) => Promise<unknown>) =>
  Effect.promise(async () => {
    await using any = await open(import.meta.dirname)
    const handles: FileHandle = Object.getPrototypeOf(any)
    const spy = vi.spyOn(handles, "sync").mockImplementation(async function(this: FileHandle) {
      await before(this)
    })
    onTestFinished(() => spy.mockRestore())
  })

describe("an archive in a directory", () => {
  archiveContract(Effect.map(prepare, ({ archive }) => archive))

  it.effect("lists a folder in order if that takes several passes", () =>
    Effect.gen(function*() {
      const { path } = yield* prepare
      const names = Array.from({ length: 40 }, (_, i) => `a/${i * 7 % 40}`)
      mkdirSync(join(path, "a"), { recursive: true })
      for (const name of names) writeFileSync(join(path, name), "")
      for (const namesPerPass of [3, 20]) {
        assert.deepStrictEqual(yield* namesIn(ArchiveDirectory.make(path, { namesPerPass }), "a"), names.toSorted())
      }
    }))

  it.effect("is not created by reading", () =>
    Effect.gen(function*() {
      const { archive, root } = yield* prepare
      yield* Effect.all([
        archive.folders,
        namesIn(archive, "a"),
        Effect.flip(textOf(archive, "a/1")),
        archive.remove("a/1")
      ])
      assert.deepStrictEqual(readdirSync(root), [])
    }))

  it.effect("reports a location that is a file", () =>
    Effect.gen(function*() {
      const { archive, root } = yield* prepare
      writeFileSync(join(root, "share"), "")
      for (const call of [archive.folders, namesIn(archive, "a"), put(archive, "a/1", "")]) {
        const { message, reason } = yield* Effect.flip(call)
        assert.strictEqual(reason, "Failed")
        assert.include(message, "not a directory")
      }
    }))

  it.effect("lists nothing in a folder whose name is that of a file", () =>
    Effect.gen(function*() {
      const { archive } = yield* prepare
      yield* put(archive, "other/log", "x")
      assert.isEmpty(yield* namesIn(archive, "other/log"))
    }))

  it.effect("syncs new folders, then the file, and then its name", () =>
    Effect.gen(function*() {
      const { archive, path, root } = yield* prepare
      const synced: Array<readonly [number, boolean]> = []
      const file = join(path, "a/1")
      yield* onSync(async (handle) => synced.push([(await handle.stat()).ino, existsSync(file)]))
      yield* put(archive, "a/1", "x")
      const paths = [root, join(root, "share"), path, file, join(path, "a")]
      assert.deepStrictEqual(synced, paths.map((one, i) => [statSync(one).ino, i === 4] as const))
      assert.strictEqual(statSync(file).mode & 0o777, 0o600)
    }))

  it.effect("leaves no file if the disk is full", () =>
    Effect.gen(function*() {
      const { archive, path } = yield* prepare
      yield* put(archive, "a/1", "x")
      yield* onSync(() => Promise.reject(Object.assign(new Error(), { code: "ENOSPC" })))
      assert.include((yield* Effect.flip(put(archive, "a/2", "x"))).message, "the disk is full")
      assert.deepStrictEqual(readdirSync(join(path, "a")), ["1"])
    }))

  it.effect("hides the files of a crash, and deletes them once they are an hour old", () =>
    Effect.gen(function*() {
      const { archive, path } = yield* prepare
      mkdirSync(join(path, "a"), { recursive: true })
      const files = [`1~${randomUUID()}.partial`, "notes of the operator.partial"].map((name) => join(path, "a", name))
      for (const file of files) {
        writeFileSync(file, "x")
        utimesSync(file, 0, 0)
      }
      yield* put(archive, "a/2", "x")
      assert.deepStrictEqual([yield* namesIn(archive, "a"), files.map(existsSync)], [["a/2"], [true, true]])
      yield* TestClock.adjust("61 minutes")
      yield* put(archive, "a/3", "x")
      assert.deepStrictEqual([yield* namesIn(archive, "a"), files.map(existsSync)], [["a/2", "a/3"], [false, true]])
    }))

  it.effect("leaves room for a snapshot of the data on the same disk, also before a small object", () =>
    Effect.gen(function*() {
      const { path, root } = yield* prepare
      const { bavail, bsize } = statfsSync(root)
      const assertRefused = Effect.fnUntraced(function*(sizeBytes: number) {
        const archive = ArchiveDirectory.make(path, { dataDirectory: root })
        const { message } = yield* Effect.flip(archive.put("a/1", sizeBytes, Stream.empty))
        assert.include(message, "the data directory on the same disk needs")
      })
      yield* assertRefused(Math.floor(bavail * bsize / 2))
      yield* put(ArchiveDirectory.make(path, { dataDirectory: root }), "a/0", "x")
      writeFileSync(join(root, "sparse"), "")
      truncateSync(join(root, "sparse"), 2 * bavail * bsize)
      yield* assertRefused(1)
      assert.deepStrictEqual(readdirSync(join(path, "a")), ["0"])
    }))

  it.effect("makes no further call while one hangs, lets all callers leave, and recovers", () =>
    Effect.gen(function*() {
      const { archive, path } = yield* prepare
      yield* put(archive, "a/1", "x")
      const hangs = Latch.makeUnsafe()
      const ends = Latch.makeUnsafe()
      yield* onSync(() => {
        hangs.openUnsafe()
        return Effect.runPromise(ends.await)
      })
      const stopped = yield* Effect.forkDetach(put(archive, "a/2", "x"))
      yield* hangs.await
      const waiting = yield* Effect.forkChild(Effect.flip(ArchiveDirectory.make(path).remove("a/1")))
      stopped.interruptUnsafe()
      yield* TestClock.adjust("2 seconds")
      assert.isDefined(stopped.pollUnsafe())
      yield* TestClock.adjust("1 minute")
      assert.include((yield* Fiber.join(waiting)).message, `${path} has not answered for 60 s`)
      yield* ends.open
      assert.strictEqual(yield* textOf(archive, "a/1"), "x")
    }))
})
