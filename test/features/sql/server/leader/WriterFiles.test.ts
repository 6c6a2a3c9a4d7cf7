/** Tests the files that a leader gives its writer, and the syncs of the writer's WAL. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import Fs from "node:fs"
import { type FileHandle, open } from "node:fs/promises"
import { syncBuiltinESMExports } from "node:module"
import { afterEach, vi } from "vitest"
import type { Task } from "../../../../../src/features/sql/engine/Writer.ts"
import { encodeWork, replies } from "../../../../../src/features/sql/model/Messages.ts"
import { Files } from "../../../../../src/features/sql/server/Files.ts"
import { WriterFiles } from "../../../../../src/features/sql/server/leader/WriterFiles.ts"
import { HostError, inThread, type MakeHost } from "../../../../../src/features/sql/server/SqliteProcess.ts"
import { brief, workOf } from "../../engine/work.ts"
import { running } from "../follower.ts"
import { flipBit, placeOf } from "../rig.ts"

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
  syncBuiltinESMExports()
})

const count: Task = { work: encodeWork(workOf(["select count(*) from t"])) }

/** Returns a writer for a file with four rows in the main file, and a fifth in the WAL. */
const prepared = Effect.gen(function*() {
  const { catchUp, leader, path, replica } = yield* running
  leader.write("insert into t values (6)")
  yield* catchUp
  /** Statements take as long as it is closed. */
  const gate = Latch.makeUnsafe(true)
  const time = { nowMs: 0, openingMs: 0 }
  const makeHost: MakeHost = (opening) => {
    const host = inThread(opening)
    return {
      ...host,
      call: (method, values, timed) => {
        if (method !== "open") return Effect.andThen(gate.await, host.call(method, values, timed))
        if (time.openingMs > (timed?.limitMs ?? 0)) {
          return Effect.fail(new HostError({ message: "", isFatal: true, isTimeout: true }))
        }
        // The WAL loses its own name after the opening.
        Fs.rmSync(`${path}.seen`, { force: true })
        if (!vi.isMockFunction(Fs.linkSync)) Fs.linkSync(`${path}-writer-wal`, `${path}.seen`)
        return host.call(method, values, timed)
      }
    }
  }
  const writer = new WriterFiles(new Files(path, true, Effect.orDie), makeHost, undefined, () => time.nowMs)
  yield* Effect.addFinalizer(() => writer.stop)
  const { copy = assert.fail(), ledger: { freePages, size, stamp } } = replica.pages
  const options = {
    size,
    freePages,
    stamp,
    bytesMax: 1e9,
    isRecorded: false,
    isSeeded: false,
    isTimed: true
  }
  const rows = Effect.map(
    Effect.suspend(() => writer.run([count], 1000)),
    ([answer]) => answer?._tag === "Read" ? brief(replies.decode(answer.reply)) : answer
  )
  return {
    gate,
    path,
    replica,
    rows,
    time,
    writer,
    open: (shortenWal = Effect.void) => writer.open(copy, options, shortenWal)
  }
})

describe("a new writer", () => {
  it.effect("gets a copy of the main file if the file system has no hard links", () =>
    Effect.gen(function*() {
      const { open, path, rows } = yield* prepared
      const link = vi.spyOn(Fs, "linkSync").mockImplementation(() => {
        throw Object.assign(new Error("operation not permitted"), { code: "EPERM" })
      })
      syncBuiltinESMExports()
      yield* open()
      assert.deepEqual([yield* rows, link.mock.calls.length], [[[5]], 1])
      assert.isFalse(Fs.existsSync(`${path}-writer`))
    }))

  it.effect("gets more time after its schema has taken too long", () =>
    Effect.gen(function*() {
      const { open, rows, time } = yield* prepared
      time.openingMs = 50_000
      assert.propertyVal(yield* Effect.flip(open()), "isTimeout", true)
      yield* open()
      assert.deepEqual(yield* rows, [[5]])
    }))

  it.effect("copies the WAL only after the checkpoint that shortens it", () =>
    Effect.gen(function*() {
      const { open, replica, rows } = yield* prepared
      const truncate = vi.spyOn(Fs, "truncateSync")
      syncBuiltinESMExports()
      yield* open(replica.pages.checkpoint)
      assert.deepEqual([yield* rows, truncate.mock.calls.map(([, bytes]) => bytes)], [[[5]], [0]])
    }))
})

describe("the writer's WAL", () => {
  const watched = Effect.gen(function*() {
    const given = yield* prepared
    yield* given.open()
    const handle = yield* Effect.promise(() => open(import.meta.filename))
    yield* Effect.promise(() => handle.close())
    const sync = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, "datasync").mockResolvedValue()
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] })
    const slowCall = Effect.andThen(given.gate.close, Effect.forkChild(given.rows, { startImmediately: true }))
    return { ...given, slowCall, sync }
  })

  const pass = (ms: number) => Effect.promise(() => vi.advanceTimersByTimeAsync(ms))

  it.effect.each([["insert into t values (7)", 0], ["select * from t", 601_000]] as const)(
    "is found damaged by %s",
    ([sql, nowMs]) =>
      Effect.gen(function*() {
        const { open, path, time, writer } = yield* prepared
        const run = (text: string) => writer.run([{ work: encodeWork(workOf([text])) }], 1000)
        yield* open()
        time.nowMs = nowMs
        yield* run("insert into t values ('an account')")
        flipBit(`${path}.seen`, placeOf(`${path}.seen`, "an account"))
        time.nowMs += nowMs
        assert.include((yield* Effect.flip(run(sql))).message, "of the writer's WAL is damaged")
      })
  )

  it.effect("is not synced for a brief call", () =>
    Effect.gen(function*() {
      const { rows, sync } = yield* watched
      yield* Effect.andThen(rows, pass(1000))
      assert.lengthOf(sync.mock.calls, 0)
    }))

  it.effect("is synced repeatedly during a slow call, and not afterwards", () =>
    Effect.gen(function*() {
      const { gate, slowCall, sync } = yield* watched
      const call = yield* slowCall
      yield* pass(125)
      assert.lengthOf(sync.mock.calls, 3)
      yield* Effect.all([gate.open, Fiber.join(call), pass(1000)])
      assert.lengthOf(sync.mock.calls, 3)
    }))

  it.effect("is given up after a failed sync", () =>
    Effect.gen(function*() {
      const { slowCall, sync, writer } = yield* watched
      sync.mockRejectedValue(new Error("EIO"))
      yield* Effect.andThen(slowCall, pass(1000))
      assert.deepEqual([writer.state, sync.mock.calls.length], ["Closed", 1])
    }))
})
