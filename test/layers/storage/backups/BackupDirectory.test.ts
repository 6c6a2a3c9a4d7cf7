import { assert, describe, it, onTestFinished, vi } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { readdirSync, statfsSync, truncateSync, writeFileSync } from "node:fs"
import { type FileHandle, open } from "node:fs/promises"
import { basename, join } from "node:path"
import * as BackupDirectory from "../../../../src/layers/storage/backups/BackupDirectory.ts"
import { directory } from "../../../cli/titan.ts"
import { bytesOf, some } from "../../backups.ts"
import { quietly } from "../../storageDirectory.ts"
import { warnings } from "../../warnings.ts"

const prepare = Effect.gen(function*() {
  const root = yield* directory
  const bytes = yield* bytesOf(some)
  const identity = { nodeId: "n1", diskId: "ab".repeat(16) }
  const options = { directory: join(root, "backups"), dataDirectory: root, keep: 2, identity }
  const add = (as: Partial<typeof identity> = {}) =>
    BackupDirectory.add({ ...options, identity: { ...identity, ...as } }, bytes.length, Stream.succeed(bytes))
  const assertFiles = (...expected: ReadonlyArray<{ readonly path: string }>) =>
    assert.sameMembers(readdirSync(options.directory), expected.map(({ path }) => basename(path)))
  return { options, bytes, add, assertFiles }
})

/** Makes the sync of each directory fail with `code`, until the test ends. */
const failSyncOfDirectories = async (code: string): Promise<void> => {
  await using any = await open(import.meta.dirname)
  const handles: FileHandle = Object.getPrototypeOf(any)
  const spy = vi.spyOn(handles, "sync").mockImplementation(async function(this: FileHandle) {
    if ((await this.stat()).isDirectory()) throw Object.assign(new Error(code), { code })
  })
  onTestFinished(() => spy.mockRestore())
}

describe("a directory of backups", () => {
  it.effect("keeps the backups that were saved last, also if the clock was set back", () =>
    Effect.gen(function*() {
      const { add, assertFiles, options } = yield* prepare
      const saved = yield* Effect.forEach(
        Array.from({ length: 11 }, (_, i) => (20 - i) * 1000),
        (ms) => Effect.andThen(TestClock.setTime(ms), add())
      )
      const latest = yield* BackupDirectory.findLatest(options)
      assert.deepStrictEqual(latest, saved.at(-1))
      assert.strictEqual(basename(latest?.path ?? ""), "titan-n1-19700101T000010Z-abababab-11.snapshot")
      yield* BackupDirectory.prune(options, latest)
      assertFiles(...saved.slice(-2))
    }))

  it.effect("deletes its own partial files, and no file of another server, disk or program", () =>
    Effect.gen(function*() {
      const { add, assertFiles, options } = yield* prepare
      const others = [yield* add({ nodeId: "n1-b" }), yield* add({ diskId: "cd".repeat(16) })]
      const old = yield* add()
      const latest = yield* add()
      const foreign = [`${old.path}.gpg`, `${others[0]?.path}.partial`, join(options.directory, "titan.snapshot")]
      for (const path of [...foreign, `${old.path}.partial`]) writeFileSync(path, "")
      yield* BackupDirectory.prune({ ...options, keep: 1 }, latest)
      assertFiles(latest, ...others, ...foreign.map((path) => ({ path })))
    }))

  it.effect("keeps the last good backup if later ones are damaged, and all if none is good", () =>
    Effect.gen(function*() {
      const { add, assertFiles, options } = yield* prepare
      const good = yield* add()
      const second = yield* add()
      const third = yield* add()
      for (const { path } of [second, third]) truncateSync(path, 50)
      yield* BackupDirectory.prune(options, yield* BackupDirectory.findLatest(options))
      assertFiles(good, third)
      truncateSync(good.path, 50)
      yield* BackupDirectory.prune({ ...options, keep: 1 }, yield* BackupDirectory.findLatest(options))
      assertFiles(good, third)
    }).pipe(quietly))

  it.effect("leaves no file of a backup that is incomplete", () =>
    Effect.gen(function*() {
      const { assertFiles, bytes, options } = yield* prepare
      const error = yield* Effect.flip(BackupDirectory.add(options, bytes.length, Stream.succeed(bytes.subarray(1))))
      assert.strictEqual(error.reason, "Corrupt")
      assertFiles()
    }))

  it.effect("saves a backup on a share that can't sync directories", () =>
    Effect.gen(function*() {
      const { add, assertFiles } = yield* prepare
      yield* Effect.promise(() => failSyncOfDirectories("EINVAL"))
      assertFiles(yield* add())
    }))

  it.effect("leaves no file of a backup that fails after it has got its name", () =>
    Effect.gen(function*() {
      const { add, assertFiles } = yield* prepare
      yield* Effect.promise(() => failSyncOfDirectories("EIO"))
      assert.include((yield* Effect.flip(add())).message, "could not sync the directory")
      assertFiles()
    }))

  it.effect("lets its server stop while a share hangs", () =>
    Effect.gen(function*() {
      const { options } = yield* prepare
      const { lines, logged } = warnings()
      const hangs = yield* Deferred.make<void>()
      const answers = yield* Deferred.make<Uint8Array>()
      // The abandoned backup must close its file in the end, or Node fails when it collects that.
      yield* Effect.addFinalizer(() => Deferred.interrupt(answers))
      const stuck = Effect.uninterruptible(Effect.andThen(Deferred.succeed(hangs, undefined), Deferred.await(answers)))
      const adding = yield* Effect.forkDetach(logged(BackupDirectory.add(options, 1, Stream.fromEffect(stuck))))
      yield* Deferred.await(hangs)
      adding.interruptUnsafe()
      yield* TestClock.adjust("2 seconds")
      assert.isDefined(adding.pollUnsafe())
      assert.include(lines.join(), `${options.directory} does not answer`)
    }))

  it.effect("refuses a backup that would fit, but take the room that the data directory needs", () =>
    Effect.gen(function*() {
      const { assertFiles, options } = yield* prepare
      const { bavail, bsize } = statfsSync(options.dataDirectory)
      const error = yield* Effect.flip(BackupDirectory.add(options, Math.floor(bavail * bsize / 2), Stream.empty))
      assert.strictEqual(error.reason, "DiskFull")
      assert.include(error.message, "the data directory on the same disk needs")
      assertFiles()
    }))
})
