/** Tests a server whose log has pages, without a cluster: damage, and errors of the disk. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { onTestFinished, vi } from "vitest"
import { Checkpointer } from "../../../../src/layers/sql/engine/Checkpointer.ts"
import { SnapshotPostponed } from "../../../../src/services/machine/SnapshotPostponed.ts"
import { contentOfFile } from "../engine/plain.ts"
import { large, marked, running } from "./follower.ts"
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

describe("a damaged file is rebuilt", () => {
  const restarted = (isInThread = true) =>
    Effect.gen(function*() {
      const before = yield* running
      yield* before.replica.close
      const server = yield* start(before.stored, isInThread)
      yield* server.catchUp
      return { ...before, ...server }
    })

  it.effect.each([1, 3])("when a command needs its page %i", (number) =>
    Effect.gen(function*() {
      const { catchUp, errors, isRight, leader, path } = yield* restarted()
      spoil(path, number)
      leader.write("update quiet set n = 1")
      yield* Effect.andThen(catchUp, isRight)
      wasDamaged(errors)
    }))

  it.effect("when SQLite can't read its header any more", () =>
    Effect.gen(function*() {
      const { applyTo, errors, isRight, leader, path, replica } = yield* running
      spoil(path, 1, 0)
      leader.write("insert into t values (6)")
      yield* applyTo(6)
      yield* Effect.andThen(replica.shown, isRight)
      wasDamaged(errors)
    }))

  it.effect("when a snapshot copies the page, which then fails", () =>
    Effect.gen(function*() {
      const { errors, isRight, path, takeSnapshot } = yield* running
      spoil(path, 3)
      const cause = yield* Effect.flip(Effect.sandbox(takeSnapshot))
      assert.instanceOf(Cause.squash(cause), SnapshotPostponed)
      assert.include(Cause.pretty(cause), "page 3 has a wrong checksum")
      yield* Effect.andThen(takeSnapshot, isRight)
      wasDamaged(errors)
    }))

  it.effect.each(["suspect", "checkpoint"] as const)("if it was deleted, by %s", (work) =>
    Effect.gen(function*() {
      const { errors, isRight, path, replica } = yield* running
      Fs.rmSync(path)
      yield* replica.pages[work]
      yield* Effect.andThen(replica.shown, isRight)
      wasDamaged(errors)
    }))

  it.effect("by the periodic check", () =>
    Effect.gen(function*() {
      const { errors, isRight, path, replica } = yield* restarted(false)
      spoil(path, 3)
      const { copy } = replica.pages
      yield* TestClock.adjust("10 seconds")
      yield* Effect.promise(() => vi.waitUntil(() => replica.pages.copy !== copy, { timeout: 30_000, interval: 5 }))
      yield* Effect.andThen(replica.shown, isRight)
      wasDamaged(errors)
    }))

  it.effect("during a check, which then closes no descriptor of the new file", () =>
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

describe("a failed sync", () => {
  const occasions: Readonly<Record<string, (server: Effect.Success<typeof running>) => Effect.Effect<unknown>>> = {
    "of SQLite's checkpoint": ({ replica }) => {
      vi.spyOn(Checkpointer.prototype, "run").mockImplementationOnce(() => {
        throw Object.assign(new Error("disk I/O error"), { errcode: 1034 })
      })
      return replica.pages.checkpoint
    },
    "of the emptied WAL": ({ replica }) => {
      failing("fsyncSync", "EIO", 1)
      return replica.pages.checkpoint
    },
    "for a snapshot": ({ takeSnapshot }) => {
      failing("fsyncSync", "EIO", 1)
      return Effect.exit(takeSnapshot)
    }
  }

  it.effect.each(Object.entries(occasions))("$0 ends the use of the file", ([, sync]) =>
    Effect.gen(function*() {
      const server = yield* running
      const isKept = marked(server.path)
      yield* sync(server)
      yield* Effect.andThen(server.replica.shown, server.isRight)
      assert.isFalse(isKept())
      wasDamaged(server.errors)
    }))

  it.effect("of a rebuild makes it begin again", () =>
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
