/**
 * Tests a server whose log has pages, without a cluster: restarts and snapshots.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import Fs from "node:fs"
import { DatabaseSync } from "node:sqlite"
import { onTestFinished, vi } from "vitest"
import { Checkpointer } from "../../../../src/features/sql/engine/Checkpointer.ts"
import { Files } from "../../../../src/features/sql/server/Files.ts"
import { ReplicaFile } from "../../../../src/features/sql/server/replica/ReplicaFile.ts"
import { StorageError } from "../../../../src/services/Storage.ts"
import { opened } from "../engine/opened.ts"
import { contentOfFile } from "../engine/plain.ts"
import { linesOf, workOf } from "../engine/work.ts"
import { large, marked, prepared, running, schema } from "./follower.ts"
import { flipBit, newPath, spoil, start } from "./rig.ts"

describe("after a restart", () => {
  const stopped = Effect.tap(running, ({ replica }) => replica.close)

  it.effect("a file that is ahead of the snapshot stays, and the history is complete", () =>
    Effect.gen(function*() {
      const { isRight, leader, path, stored } = yield* stopped
      const isKept = marked(path)
      leader.write("insert into t values (6)")
      const { aheadIndex, catchUp, errors, replica } = yield* start(stored)
      yield* Effect.andThen(catchUp, isRight)
      assert.deepEqual([aheadIndex, isKept(), errors], [5, true, []])
      assert.deepEqual(replica.pages.history.chunksAfter(0n, Infinity), leader.chunksAfter(0n))
    }))

  it.effect.each([0, 1])(
    "a file with %i damaged pages is verified without a quorum",
    (count) =>
      Effect.gen(function*() {
        const { path, stored } = yield* stopped
        if (count > 0) spoil(path, 3)
        const { errors, replica } = yield* start(stored)
        yield* replica.shown
        using file = new DatabaseSync(path, { readOnly: true })
        assert.deepEqual(file.prepare("select n from quiet").all(), [{ n: "a quiet row" }])
        assert.lengthOf(errors, count)
      })
  )

  it.effect("commands are applied during the check of the file, and nothing reads it", () =>
    Effect.gen(function*() {
      const { leader, stored } = yield* stopped
      const check = vi.spyOn(ReplicaFile.prototype, "check").mockReturnValue(Effect.never)
      onTestFinished(() => check.mockRestore())
      leader.write("insert into t values (6)")
      const { applyTo, replica } = yield* start(stored)
      yield* applyTo(6)
      assert.deepEqual([replica.revision, replica.present.isOpen(), replica.current.show()], [6, false, undefined])
    }))

  const replaced = (path: string, other: ReturnType<typeof opened>): void => {
    other.flush()
    other.checkpoint()
    Fs.copyFileSync(other.path, path)
  }
  const ofOther = (count: number) => (path: string): void => {
    const other = opened(schema)
    for (let n = 1; n < count; n++) other.write("insert into t values ('other')")
    replaced(path, other)
  }
  const faults: Readonly<Record<string, (path: string) => void>> = {
    "is missing": (path) => Fs.rmSync(path),
    "is empty": (path) => Fs.truncateSync(path),
    "has lost its end": (path) => Fs.truncateSync(path, 8192),
    "is no database": (path) => Fs.writeFileSync(path, "damaged".repeat(999)),
    "has a damaged schema": (path) => spoil(path, 1, 100),
    "has a damaged row": (path) => spoil(path, 3),
    "has two errors that cancel in its stamp": (path) => [2, 3].forEach((page) => flipBit(path, page * 4096 - 1)),
    "has a damaged stamp": (path) => spoil(path, 1, 72),
    "is older than the snapshot": (path) => replaced(path, opened(schema)),
    "has other rows at the index of the snapshot": ofOther(3),
    "has other rows at an index of the log": ofOther(4),
    "has commands that the log lacks": ofOther(9)
  }

  it.effect.each(Object.entries(faults))("a file that $0 is rebuilt", ([, fault]) =>
    Effect.gen(function*() {
      for (const hasSnapshot of [true, false]) {
        const { isRight, path, stored } = yield* stopped
        fault(path)
        const { catchUp } = yield* start(hasSnapshot ? stored : { ...stored, snapshot: undefined })
        yield* Effect.andThen(catchUp, isRight)
      }
    }))

  it.effect("a file whose last command has had no effect here is rebuilt", () =>
    Effect.gen(function*() {
      const { isRight, leader, path, stored } = yield* stopped
      ofOther(6)(path)
      const log = [...leader.log, { ...leader.log[1] ?? assert.fail(), index: 6 }]
      yield* Effect.andThen((yield* start({ ...stored, log })).catchUp, isRight)
    }))

  it.effect("a file that Titan has not written stops the server, and stays", () =>
    Effect.gen(function*() {
      const { path, stored } = yield* prepared
      using own = new DatabaseSync(path)
      own.exec("create table t (n); insert into t values (7)")
      assert.include(Cause.pretty(yield* Effect.flip(Effect.sandbox(start(stored)))), "--import FILE")
      assert.deepEqual(own.prepare("select n from t").all(), [{ n: 7 }])
    }))
})

describe("in the middle of a large transaction", () => {
  const halfway = Effect.gen(function*() {
    const server = yield* running
    server.leader.write(large("x"))
    const middle = server.leader.after - 1
    yield* server.applyTo(middle)
    return { ...server, middle }
  })

  it.effect.each(["no", "an earlier", "a later"])(
    "a restart with %s snapshot goes on",
    (kind) =>
      Effect.gen(function*() {
        for (const isEnded of [false, true]) {
          const before = yield* halfway
          if (kind === "no") before.stored.snapshot = undefined
          if (kind === "a later") yield* before.takeSnapshot
          if (isEnded) yield* before.catchUp
          yield* before.replica.close
          const { catchUp, errors, replica } = yield* start(before.stored)
          yield* Effect.andThen(catchUp, before.isRight)
          assert.deepEqual(errors, [])
          assert.lengthOf(linesOf(replica.pages.history.chunksAfter(0n, Infinity)[0]), 205)
        }
      })
  )

  it.effect("a snapshot has the parts so far, although the transaction ends before it is read", () =>
    Effect.gen(function*() {
      const { capture, catchUp, leader, middle, path, stored } = yield* halfway
      const save = yield* capture
      yield* Effect.andThen(catchUp, save)
      const other = { ...stored, path: yield* newPath }
      const server = yield* start(other)
      assert.deepInclude(yield* server.replica.shown, { revision: 5 })
      assert.deepEqual([stored.snapshot?.index, leader.after], [middle, middle + 1])
      yield* server.catchUp
      assert.deepEqual(contentOfFile(other.path), contentOfFile(path))
    }))

  it.effect("a snapshot fails without harm if other pages replace the parts before it is read", () =>
    Effect.gen(function*() {
      const { capture, catchUp, errors, isRight, leader, takeSnapshot } = yield* running
      leader.run(workOf([large("x")]), {}, 2)
      yield* catchUp
      const save = yield* capture
      leader.write(large("y"))
      yield* catchUp
      assert.include(Cause.pretty(yield* Effect.flip(Effect.sandbox(save))), "abandoned")
      yield* Effect.andThen(takeSnapshot, isRight)
      assert.deepEqual(errors, [])
    }))
})

describe("a snapshot", () => {
  it.effect("has no later commit, even if a checkpoint was on its way", () =>
    Effect.gen(function*() {
      const { capture, catchUp, errors, leader, path, stored } = yield* running
      const expected = contentOfFile(path)
      const save = yield* capture
      leader.write("update quiet set n = 1")
      yield* catchUp
      const checkpointer = new Checkpointer({ path, isInThread: true })
      checkpointer.run("passive")
      checkpointer.close()
      const other = { ...stored, snapshot: yield* save, path: yield* newPath }
      yield* (yield* start(other)).replica.shown
      assert.deepEqual([contentOfFile(other.path), errors], [expected, []])
    }))

  it.effect("holds back checkpoints only until it ends or fails", () =>
    Effect.gen(function*() {
      const { capture, catchUp, leader, path, replica } = yield* running
      const walBytes = Effect.map(replica.pages.checkpoint, () => Fs.statSync(`${path}-wal`).size)
      for (const isRead of [true, false]) {
        const save = yield* capture
        leader.write("insert into t values (0)")
        yield* catchUp
        assert.isAbove(yield* walBytes, 0)
        yield* isRead ? save : replica.pages.endSnapshot
        assert.strictEqual(yield* walBytes, 0)
      }
    }))

  it.effect("stays intact while one of the leader, in pieces of any size, replaces the file", () =>
    Effect.gen(function*() {
      const { capture, isRight, leader, path, replica, stored } = yield* running
      const expected = contentOfFile(path)
      const own = yield* replica.snapshot
      leader.write("update quiet set n = 1")
      const ahead = yield* start({ log: leader.log, path: yield* newPath })
      const { content, index } = yield* Effect.andThen(ahead.catchUp, ahead.takeSnapshot)
      const bytes = yield* Stream.mkUint8Array(content)
      const pieces = Array.from({ length: Math.ceil(bytes.length / 19) }, (_, i) => bytes.subarray(19 * i, 19 * i + 19))
      stored.snapshot = { index, content: Stream.fromArray(pieces) }
      yield* replica.restore(stored.snapshot.content)
      yield* Effect.andThen(replica.shown, isRight)
      const snapshot = { index: 5, content: Stream.succeed(yield* Stream.mkUint8Array(own)) }
      const other = { log: [], snapshot, path: yield* newPath }
      yield* (yield* start(other)).replica.shown
      assert.deepEqual(contentOfFile(other.path), expected)
      yield* Effect.flatten(capture)
    }))

  const corrupt = new StorageError({ reason: "Corrupt", path: "1.snapshot", message: "1.snapshot is damaged" })

  it.effect.each([true, false])(
    "with damaged pages stops a rebuild and the next start, and the old file stays (room: %s)",
    (hasRoom) =>
      Effect.gen(function*() {
        const { isRight, replica, stored, takeSnapshot } = yield* running
        const room = vi.spyOn(Files.prototype, "hasRoomFor").mockReturnValue(hasRoom)
        onTestFinished(() => room.mockRestore())
        const { content, index } = yield* takeSnapshot
        const cut = Stream.map(content, (bytes) => bytes.subarray(0, -100))
        stored.snapshot = { index, content: Stream.concat(cut, Stream.fail(corrupt)) }
        yield* replica.close
        const again = yield* start(stored)
        again.replica.pages.rebuild("a test")
        assert.strictEqual(
          Cause.squash(yield* Effect.flip(Effect.sandbox(Deferred.await(again.replica.halted)))),
          corrupt
        )
        yield* again.replica.close
        assert.strictEqual(yield* Effect.flip(start(stored)), corrupt)
        yield* isRight
      })
  )
})
