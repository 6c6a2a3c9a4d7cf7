/** Tests a server whose log has pages, without a cluster: damage, and errors of the disk. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { DatabaseSync } from "node:sqlite"
import { onTestFinished, vi } from "vitest"
import { Checkpointer } from "../../../../src/features/sql/engine/Checkpointer.ts"
import { checkMs } from "../../../../src/features/sql/server/replica/PageChecks.ts"
import { SnapshotPostponed } from "../../../../src/services/machine/interface/SnapshotPostponed.ts"
import { contentOfFile } from "../engine/plain.ts"
import { large, marked, prepared, running } from "./follower.ts"
import { newPath, spoil, start } from "./rig.ts"

/** Lets a call of node:fs fail until the result is called. */
const failing = (name: "writeSync" | "fsyncSync", code: string, times = Infinity): () => void => {
  const end = (): void => {
    spy.mockRestore()
    syncBuiltinESMExports()
  }
  const spy = vi.spyOn(Fs, name).mockImplementation(() => {
    if (--times === 0) end()
    throw Object.assign(new Error(code), { code })
  })
  syncBuiltinESMExports()
  onTestFinished(end)
  return end
}

const wasDamaged = (errors: ReadonlyArray<string>): void => {
  assert.lengthOf(errors, 1)
  assert.include(errors[0], "is damaged, and this server rebuilds it")
}

describe("a server rebuilds its file", () => {
  const restarted = (isInThread = true) =>
    Effect.gen(function*() {
      const before = yield* running
      yield* before.replica.close
      const server = yield* start(before.stored, isInThread)
      yield* server.catchUp
      return { ...before, ...server }
    })

  it.effect.each([1, 3])("when a command finds page %i damaged", (number) =>
    Effect.gen(function*() {
      const { catchUp, errors, isRight, leader, path } = yield* restarted()
      spoil(path, number)
      leader.write("update quiet set n = 1")
      yield* Effect.andThen(catchUp, isRight)
      wasDamaged(errors)
    }))

  it.effect("after it has left its room to a transfer that has ended without a snapshot", () =>
    Effect.gen(function*() {
      const { applyTo, errors, isRight, leader, path, replica } = yield* running
      const ended = Latch.makeUnsafe(false)
      yield* replica.pages.vacate(ended.await)
      leader.write("insert into t values (6)")
      yield* applyTo(6)
      assert.isFalse(Fs.existsSync(path))
      yield* Effect.all([ended.open, replica.shown, isRight])
      assert.deepEqual(errors, [])
    }))

  it.effect("after closing the gaps of a transfer, if it was killed before it could", () =>
    Effect.gen(function*() {
      const { isRight, path, replica, stored } = yield* running
      yield* Effect.andThen(replica.pages.vacate(Effect.never), replica.close)
      const hadFile: Array<boolean> = []
      const shrinkPages = () => Effect.sync(() => void hadFile.push(Fs.existsSync(path)))
      const { catchUp } = yield* start({ ...stored, disk: { shrinkPages } })
      yield* Effect.andThen(catchUp, isRight)
      assert.deepEqual(hadFile, [false])
    }))

  it.effect("and leaves no unfinished file while it waits for room", () =>
    Effect.gen(function*() {
      const { errors, isRight, path, replica } = yield* running
      const end = failing("writeSync", "ENOSPC")
      replica.pages.rebuild()
      yield* Effect.repeat(Effect.yieldNow, { until: () => errors.length > 0 })
      end()
      assert.deepEqual([`${path}.new`, `${path}.new-wal`].filter(Fs.existsSync), [])
      yield* Effect.all([TestClock.adjust("1 second"), replica.shown, isRight])
    }))

  it.effect("when SQLite can't read the header", () =>
    Effect.gen(function*() {
      const { applyTo, errors, isRight, leader, path, replica } = yield* running
      spoil(path, 1, 0)
      leader.write("insert into t values (6)")
      yield* applyTo(6)
      yield* Effect.andThen(replica.shown, isRight)
      wasDamaged(errors)
    }))

  it.effect("when a snapshot finds a damaged page, and postpones that snapshot", () =>
    Effect.gen(function*() {
      const { errors, isRight, path, takeSnapshot } = yield* running
      spoil(path, 3)
      const cause = yield* Effect.flip(Effect.sandbox(takeSnapshot))
      assert.instanceOf(Cause.squash(cause), SnapshotPostponed)
      assert.include(Cause.pretty(cause), "page 3 has a wrong checksum")
      yield* Effect.andThen(takeSnapshot, isRight)
      wasDamaged(errors)
    }))

  it.effect.each(["suspect", "checkpoint"] as const)(
    "when `%s` finds that the file was deleted",
    (work) =>
      Effect.gen(function*() {
        const { errors, isRight, path, replica } = yield* running
        Fs.rmSync(path)
        yield* work === "suspect" ? replica.pages.checks.suspect : replica.pages[work]
        yield* Effect.andThen(replica.shown, isRight)
        wasDamaged(errors)
      })
  )

  it.effect("when the periodic check finds a damaged page", () =>
    Effect.gen(function*() {
      const { errors, isRight, path, replica } = yield* restarted(false)
      spoil(path, 3)
      const { copy } = replica.pages
      yield* TestClock.adjust(checkMs)
      yield* Effect.promise(() => vi.waitUntil(() => replica.pages.copy !== copy, { timeout: 30_000, interval: 5 }))
      yield* Effect.andThen(replica.shown, isRight)
      wasDamaged(errors)
    }))

  it.effect("during a check, and the end of that check leaves the new file open", () =>
    Effect.gen(function*() {
      const { catchUp, errors, isRight, leader, replica, takeSnapshot } = yield* running
      leader.write(large("x"))
      yield* catchUp
      const { copy = assert.fail(), ledger } = replica.pages
      const check = yield* Effect.forkChild(copy.check(() => ledger, Effect.sleep(10)), { startImmediately: true })
      replica.pages.rebuild()
      yield* Effect.andThen(replica.shown, TestClock.adjust(100))
      yield* Fiber.join(check)
      yield* Effect.andThen(takeSnapshot, isRight)
      assert.deepEqual(errors, [])
    }))
})

it.effect("a command finds its pages while a checkpoint empties the WAL", () =>
  Effect.gen(function*() {
    const { applyTo, catchUp, errors, isRight, leader, replica } = yield* running
    // A large transaction leaves no pages in memory.
    leader.write(large("x"))
    yield* catchUp
    leader.write("update t set n = 1 where rowid = 100")
    const { run } = Checkpointer.prototype
    const context = yield* Effect.context()
    const apply = () => Effect.runSyncWith(context)(applyTo(leader.after))
    const spy = vi.spyOn(Checkpointer.prototype, "run").mockImplementation(function(this: Checkpointer, mode) {
      run.call(this, mode)
      if (mode === "truncate") apply()
    })
    yield* replica.pages.checkpoint
    spy.mockRestore()
    yield* Effect.andThen(replica.shown, isRight)
    assert.deepEqual(errors, [])
  }))

it.effect("a checkpoint that a snapshot has prevented follows that snapshot", () =>
  Effect.gen(function*() {
    const { capture, catchUp, leader, replica } = yield* running
    const finish = yield* capture
    leader.write("insert into t values (zeroblob(5e6)), (zeroblob(5e6))")
    yield* Effect.andThen(catchUp, replica.pages.checkpoint)
    assert.isAbove(replica.pages.copy?.file.walBytes ?? 0, 1e7)
    yield* finish
    assert.strictEqual(replica.pages.copy?.file.walBytes, 0)
  }), { tags: "slow" })

it.effect("a long WAL that a read has kept is emptied without a further write", () =>
  Effect.gen(function*() {
    const { path, stored, leader } = yield* prepared
    const { catchUp, replica } = yield* start(stored, false)
    yield* catchUp
    vi.spyOn(replica.pages.copy ?? assert.fail(), "isWalLong", "get").mockReturnValue(true)
    leader.write(large("x"))
    yield* catchUp
    using reader = new DatabaseSync(path, { readOnly: true })
    reader.exec("begin; select count(*) from t")
    yield* replica.pages.checkpoint
    const walBytes = (): number => Fs.statSync(`${path}-wal`).size
    assert.isAbove(walBytes(), 0)
    reader.exec("rollback")
    yield* TestClock.adjust("2 seconds")
    yield* Effect.promise(() => vi.waitUntil(() => walBytes() === 0, { timeout: 30_000, interval: 5 }))
  }), { tags: "slow" })

it.live(
  "a snapshot begins with an empty WAL, although a brief read has prevented its first checkpoint",
  () =>
    Effect.gen(function*() {
      const { stored, leader } = yield* prepared
      const { catchUp, replica } = yield* start(stored, false)
      yield* catchUp
      leader.write(large("x"))
      yield* catchUp
      const copy = replica.pages.copy ?? assert.fail()
      vi.spyOn(copy, "isWalLong", "get").mockImplementation(() => copy.file.walBytes > 0)
      const release = yield* copy.hold
      yield* Effect.all([replica.canSnapshot, Effect.sync(release)], { concurrency: 2 })
      assert.strictEqual(copy.file.walBytes, 0)
    }),
  { tags: "slow" }
)

describe("a failed sync", () => {
  const occasions: Readonly<Record<string, (server: Effect.Success<typeof running>) => Effect.Effect<unknown>>> = {
    "in a checkpoint": ({ replica }) => {
      vi.spyOn(Checkpointer.prototype, "run").mockImplementationOnce(() => {
        throw Object.assign(new Error("disk I/O error"), { errcode: 1034 })
      })
      return replica.pages.checkpoint
    },
    "after emptying the WAL": ({ replica }) => {
      failing("fsyncSync", "EIO", 1)
      return replica.pages.checkpoint
    },
    "before a snapshot": ({ takeSnapshot }) => {
      failing("fsyncSync", "EIO", 1)
      return Effect.exit(takeSnapshot)
    }
  }

  it.effect.each(Object.entries(occasions))(
    "$0 makes the server rebuild its file",
    ([, sync]) =>
      Effect.gen(function*() {
        const server = yield* running
        const isKept = marked(server.path)
        yield* sync(server)
        yield* Effect.andThen(server.replica.shown, server.isRight)
        assert.isFalse(isKept())
        wasDamaged(server.errors)
      })
  )

  it.effect("during a rebuild restarts the rebuild", () =>
    Effect.gen(function*() {
      const { errors, isRight, replica } = yield* running
      failing("fsyncSync", "EIO", 1)
      replica.pages.rebuild()
      assert.include(replica.problem, "EIO")
      yield* TestClock.adjust("1 second")
      yield* Effect.andThen(replica.shown, isRight)
      assert.deepEqual([errors.length, replica.problem], [1, undefined])
    }))
})

it.effect("a follower with a full disk applies commands, and shows them when it has room", () =>
  Effect.gen(function*() {
    const { catchUp, errors, isRight, leader, path, replica, stored, takeSnapshot } = yield* running
    const isKept = marked(path)
    for (const sql of ["insert into t values (6)", large("x"), "delete from t where rowid % 2"]) leader.write(sql)
    const makeRoom = failing("writeSync", "ENOSPC")
    assert.deepEqual([yield* catchUp, replica.problem, replica.revision], ["ENOSPC", "ENOSPC", leader.after])
    yield* takeSnapshot
    makeRoom()
    yield* Effect.andThen(replica.shown, isRight)
    assert.deepEqual([isKept(), errors, replica.problem], [true, [], undefined])
    assert.deepEqual(replica.pages.history.chunksAfter(0n, Infinity), leader.chunksAfter(0n))
    const other = { ...stored, path: yield* newPath }
    yield* (yield* start(other)).replica.shown
    assert.deepEqual(contentOfFile(other.path), contentOfFile(path))
  }))
