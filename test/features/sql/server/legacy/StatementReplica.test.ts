/** Tests a server whose log has statements, without a cluster: restarts, snapshots and faults. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { DatabaseSync, StatementSync } from "node:sqlite"
import { vi } from "vitest"
import * as Store from "../../../../../src/features/KeyValueStore.ts"
import { encodeCommand, replies } from "../../../../../src/features/sql/model/Messages.ts"
import { Replica } from "../../../../../src/features/sql/server/Replica.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import { codecs } from "../../../../../src/layers/kv/full-path/Messages.ts"
import { type ApplyToStore, type Committed, StateMachine } from "../../../../../src/services/StateMachine.ts"
import { failing } from "../../../../layers/storageDirectory.ts"

const newPath = Effect.map(
  Effect.acquireRelease(
    Effect.sync(() => Fs.mkdtempSync(join(tmpdir(), "titan-replica-"))),
    (directory) => Effect.sync(() => Fs.rmSync(directory, { recursive: true }))
  ),
  (directory) => join(directory, "shop.db")
)

/** Starts a replica as a node does, whose log has `log`. */
const start = Effect.fnUntraced(function*(path: string, log: ReadonlyArray<Committed> = [], isInThread = true) {
  yield* Effect.addFinalizer(() => replica.close)
  const replica: Replica = new Replica({ path, isInThread, fork: yield* FiberSet.makeRuntime<never, unknown, never>() })
  const aheadIndex = yield* replica.reopen(({ index, term }) =>
    log.some((it) => it.index === index && it.term === term)
  )
  return Object.assign(replica, { aheadIndex })
})

const oldOf = ({ current }: Replica) => current._tag === "Statements" ? current : assert.fail("the replica has pages")

const command = (index: number, sql: string, store?: Txn.Operation<unknown>): Committed => {
  const work = { timeMs: 0, seed: Uint8Array.of(index), statements: [{ sql, values: [] }] }
  const part = store && codecs.command.encode({ _tag: "Write", operation: Result.getOrThrow(store.operation) })
  const proof = { schema: Number(index > 1), sqlite: 0 }
  return { index, term: 1, command: encodeCommand({ _tag: "Write", work, proof }, part) }
}

const insert = (index: number, store?: Txn.Operation<unknown>): Committed =>
  command(index, `insert into t values (${index}, randomblob(3000)) returning random()`, store)

/** Entry 1 creates the table, and each further one adds its index. */
const logOf = (last: number): Array<Committed> => [
  command(1, "create table t (n, filler)"),
  ...Array.from({ length: last - 1 }, (_, i) => insert(i + 2))
]

const connect = (path: string) =>
  Effect.acquireRelease(Effect.sync(() => new DatabaseSync(path)), (database) => Effect.sync(() => database.close()))

const rowsIn = (path: string): unknown => {
  const database = new DatabaseSync(path, { readOnly: true })
  const checked = database.prepare("pragma integrity_check").get()
  const rows = database.prepare("select group_concat(n, '') as rows from t").get()
  database.close()
  return checked?.["integrity_check"] === "ok" ? rows?.["rows"] : checked
}

const collected = (content: Stream.Stream<Uint8Array>) => Effect.map(Stream.mkUint8Array(content), Stream.succeed)

/** Returns the rows that a new server gets from a snapshot. */
const rowsOf = Effect.fnUntraced(function*(content: Stream.Stream<Uint8Array>) {
  const path = yield* newPath
  yield* (yield* start(path)).restore(content)
  return rowsIn(path)
})

/** Returns a new store, and the indices of the commands that it gets. */
const makeStore = Effect.provide(
  StateMachine.useSync((machine) => {
    machine.levels?.onLevel?.(2, 0)
    const got: Array<number> = []
    const apply: ApplyToStore = (one) => {
      got.push(one.index)
      return Effect.map(machine.apply([one]), ([reply]) => reply ?? assert.fail())
    }
    return { apply, got }
  }),
  Store.layer,
  { local: true }
)

/** Returns a closed file with the entries up to 5, and a snapshot of entry 3. */
const stopped = Effect.gen(function*() {
  const path = yield* newPath
  const log = logOf(5)
  const replica = yield* start(path)
  yield* replica.apply(log.slice(0, 3))
  const snapshot = yield* Effect.flatMap(replica.snapshot, collected)
  const results = yield* replica.apply(log.slice(3))
  yield* replica.close
  return { path, log, snapshot, results }
})

const change = (path: string, sql: string): void => {
  const database = new DatabaseSync(path)
  database.exec(sql)
  database.close()
}

describe("after a restart", () => {
  it.effect("a file that continues the snapshot stays, and answers its commands as before", () =>
    Effect.gen(function*() {
      const { log, path, results, snapshot } = yield* stopped
      change(path, "insert into t values ('kept', 0)")
      const replica = yield* start(path, log)
      assert.strictEqual(replica.aheadIndex, 5)
      yield* replica.restore(snapshot)
      assert.deepEqual((yield* replica.apply([...log.slice(3), insert(6)])).slice(0, 2), results)
      assert.strictEqual(rowsIn(path), "2345kept6")
    }))

  it.effect("the store gets its parts again, except those of statements that have failed", () =>
    Effect.gen(function*() {
      const path = yield* newPath
      const log = [
        ...logOf(1),
        insert(2, Txn.put("a", "1")),
        command(3, "insert into missing values (1)", Txn.put("b", "1")),
        insert(4, Txn.if(Txn.exists("b")).then(Txn.put("c", "1"))),
        // This takes back the commands before it too, which then run once more.
        command(5, "insert or rollback into t (rowid) values (1)")
      ]
      const run = Effect.scoped(Effect.gen(function*() {
        const replica = yield* start(path, log)
        const store = yield* makeStore
        return { results: yield* replica.apply(log, store.apply), got: store.got, rows: rowsIn(path) }
      }))
      const first = yield* run
      const outcomes = first.results.map((reply) => replies.decode(reply)._tag)
      assert.deepEqual(outcomes, ["Done", "Done", "Failed", "StoreRefused", "Failed"])
      assert.deepEqual([first.got, first.rows], [[2, 4], "2"])
      assert.deepEqual(yield* run, first)
    }))

  const removed = (path: string) => Effect.sync(() => Fs.rmSync(path))
  const faults: Readonly<Record<string, (path: string) => Effect.Effect<unknown>>> = {
    "is deleted without its write-ahead log": removed,
    "is older than the snapshot": (path) =>
      Effect.andThen(removed(path), Effect.scoped(Effect.flatMap(start(path), (replica) => replica.apply(logOf(2))))),
    "has a damaged journal": (path) =>
      Effect.sync(() => change(path, "delete from t; update _titan_journal set entries = x'07'")),
    "is no database": (path) => Effect.map(removed(`${path}-wal`), () => Fs.writeFileSync(path, "damaged".repeat(999)))
  }

  it.effect.each(Object.entries(faults))("a file that $0 is rebuilt", ([, spoil]) =>
    Effect.gen(function*() {
      const { log, path, results, snapshot } = yield* stopped
      yield* spoil(path)
      const replica = yield* start(path, log)
      yield* replica.restore(snapshot)
      assert.deepEqual(yield* replica.apply(log.slice(3)), results)
      assert.strictEqual(rowsIn(path), "2345")
    }))

  it.effect("a file with commands that the log lacks is replaced, with or without a snapshot", () =>
    Effect.gen(function*() {
      const { log, path, snapshot } = yield* stopped
      const replica = yield* start(path, [...log.slice(0, 4), { ...insert(5), term: 2 }])
      yield* replica.restore(snapshot)
      assert.deepEqual([replica.aheadIndex, rowsIn(path)], [0, "23"])
      yield* replica.close
      const ofNewCluster = yield* start(path)
      yield* ofNewCluster.open
      assert.throws(() => rowsIn(path), /no such table/)
    }))

  it.effect("a format that an older SQLite may have computed gets one warning", () => {
    const lines: Array<string> = []
    const padded = (index: number) => command(index, `insert into t (n) values (format('%' || 'd', ${index}))`)
    return Effect.gen(function*() {
      const path = yield* newPath
      const replica = yield* start(path)
      yield* replica.apply(logOf(2))
      assert.isEmpty(lines)
      yield* Effect.andThen(replica.apply([padded(3)]), replica.apply([padded(4)]))
      assert.lengthOf(lines, 1)
      assert.include(lines[0], "unless the format can contain %j")
      assert.include(lines[0], "correct the rows")
      assert.strictEqual(rowsIn(path), "234")
    }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])))
  })

  it.effect("a file that Titan has not written stops the server, and stays", () =>
    Effect.gen(function*() {
      const path = yield* newPath
      change(path, "create table t (n); insert into t values (7)")
      const cause = yield* Effect.flip(Effect.sandbox(start(path)))
      assert.include(Cause.pretty(cause), "--import FILE")
      assert.strictEqual(rowsIn(path), "7")
    }))
})

/** Adds enough pages for a checkpoint. */
const large = (index: number): Committed =>
  command(index, `insert into t values ${Array(17).fill("(null, zeroblob(1e6))").join()}`)

describe("a snapshot", () => {
  const running = Effect.gen(function*() {
    const path = yield* newPath
    const replica = yield* start(path)
    yield* replica.apply(logOf(3))
    const grows = Effect.fnUntraced(function*(index: number) {
      const before = Fs.statSync(path).size
      yield* replica.apply([large(index)])
      return Fs.statSync(path).size > before
    })
    return { path, replica, grows }
  })

  it.effect("has no later writes, and holds back checkpoints only until its end", () =>
    Effect.gen(function*() {
      const { grows, replica } = yield* running
      const content = yield* replica.snapshot
      yield* replica.apply([insert(4)])
      // A writer that starts meanwhile must know about the snapshot.
      yield* oldOf(replica).writer.stop
      assert.isFalse(yield* grows(5))
      assert.strictEqual(yield* rowsOf(content), "23")
      assert.isTrue(yield* grows(6))
    }), { tags: "slow" })

  it.effect("holds back no checkpoints if it has failed before its stream", () =>
    Effect.gen(function*() {
      const { grows, replica } = yield* running
      yield* Effect.asVoid(replica.snapshot)
      yield* oldOf(replica).endSnapshot
      assert.isTrue(yield* grows(4))
    }))

  it.effect("has the writes that a long read keeps in the write-ahead log", () =>
    Effect.gen(function*() {
      const { path, replica } = yield* running
      const reader = yield* connect(path)
      reader.exec("begin; select * from t")
      yield* replica.apply([insert(4), insert(5)])
      const content = yield* replica.snapshot
      reader.exec("commit")
      yield* replica.apply([insert(6)])
      const bytes = yield* Stream.mkUint8Array(content)
      assert.isAbove(bytes.length, Fs.statSync(path).size + 4096)
      // The pieces of a received snapshot end anywhere.
      const pieces = Array.from({ length: Math.ceil(bytes.length / 19) }, (_, i) => bytes.subarray(19 * i, 19 * i + 19))
      assert.strictEqual(yield* rowsOf(Stream.fromArray(pieces)), "2345")
    }))

  it.effect("stays intact while a later one replaces the files", () =>
    Effect.gen(function*() {
      const { grows, path, replica } = yield* running
      const leader = yield* start(yield* newPath)
      yield* leader.apply(logOf(7))
      const content = yield* replica.snapshot
      yield* replica.apply([insert(4)])
      let own: unknown
      const meanwhile = Effect.map(rowsOf(content), (rows) => void (own = rows))
      yield* replica.restore(Stream.concat(yield* leader.snapshot, Stream.fromEffectDrain(Effect.scoped(meanwhile))))
      assert.deepEqual([own, rowsIn(path)], ["23", "234567"])
      assert.isTrue(yield* grows(8))
    }))

  it.effect("leaves nothing for the next start if it arrives only in part", () =>
    Effect.gen(function*() {
      const { snapshot } = yield* stopped
      const path = yield* newPath
      const replica = yield* start(path)
      const cut = Stream.concat(Stream.map(snapshot, (all) => all.subarray(0, 5000)), Stream.fail("cut"))
      assert.strictEqual(yield* Effect.flip(replica.restore(cut)), "cut")
      yield* replica.close
      assert.isFalse(Fs.existsSync(path))
      yield* (yield* start(path)).restore(snapshot)
      assert.deepEqual([rowsIn(path), Fs.existsSync(`${path}.new`)], ["23", false])
    }))
})

describe("a failed sync", () => {
  /** Lets SQLite report `errcode` for its next checkpoint. */
  const failCheckpoint = (errcode: number) =>
    Effect.acquireRelease(
      Effect.sync(() => {
        const { get } = StatementSync.prototype
        const spy = vi.spyOn(StatementSync.prototype, "get").mockImplementation(function(this: StatementSync, ...all) {
          if (!this.sourceSQL.includes("wal_checkpoint(passive)")) return Reflect.apply(get, this, all)
          spy.mockRestore()
          throw Object.assign(new Error("disk I/O error"), { errcode })
        })
        return spy
      }),
      (spy) => Effect.sync(() => spy.mockRestore())
    )

  const causeOf = (effect: Effect.Effect<unknown>) => Effect.map(Effect.flip(Effect.sandbox(effect)), Cause.pretty)

  const occasions: Readonly<Record<string, (replica: Replica) => Effect.Effect<unknown>>> = {
    "a long write-ahead log": (replica) => replica.apply([large(4)]),
    "a snapshot": (replica) => replica.snapshot
  }

  it.effect.each(Object.entries(occasions))(
    "of a checkpoint for $0 ends the use of the file",
    ([, checkpoint]) =>
      Effect.gen(function*() {
        const path = yield* newPath
        const replica = yield* start(path)
        yield* replica.apply(logOf(3))
        yield* failCheckpoint(1034)
        assert.include(yield* causeOf(checkpoint(replica)), "a sync has failed")
        yield* oldOf(replica).writer.stop
        assert.include(yield* causeOf(replica.snapshot), "a sync has failed")
        yield* replica.close
        const again = yield* start(path, logOf(3))
        assert.strictEqual(again.aheadIndex, 0)
        yield* again.apply(logOf(3))
        assert.strictEqual(rowsIn(path), "23")
      })
  )

  it.effect("differs from a full disk, after which the next checkpoint does the work", () =>
    Effect.gen(function*() {
      const path = yield* newPath
      const replica = yield* start(path)
      yield* failCheckpoint(13)
      yield* replica.apply([...logOf(1), large(2)])
      assert.isBelow(Fs.statSync(path).size, 1e6)
      yield* replica.apply([insert(3)])
      assert.isAbove(Fs.statSync(path).size, 17e6)
    }))

  it.effect.each([1, 2, 3, 4, 5])("of a restore is not repeated: sync %i", (failed) =>
    Effect.gen(function*() {
      const { snapshot } = yield* stopped
      const path = yield* newPath
      let calls = 0
      yield* failing("fsync", "EIO", () => ++calls !== failed)
      // An empty file makes the replica load the code for statements.
      Fs.writeFileSync(path, "")
      const replica = yield* start(path, [], false)
      // Answers as an empty file does, without starting a process.
      vi.spyOn(oldOf(replica).writer, "call").mockReturnValue(Effect.succeed(false as never))
      assert.include(yield* causeOf(replica.restore(snapshot)), "EIO")
      assert.strictEqual(calls, failed)
    }))
})

describe("the process of SQLite", { tags: "slow" }, () => {
  it.live("can be killed between a row and its key, and both are still applied once", () =>
    Effect.gen(function*() {
      const path = yield* newPath
      const replica = yield* start(path, [], false)
      const store = yield* makeStore
      const killing: ApplyToStore = (one) =>
        Effect.tap(store.apply(one), one.index === 4 ? oldOf(replica).writer.stop : Effect.void)
      const log = [...logOf(2), insert(3, Txn.put("a", "1")), insert(4, Txn.put("b", "1")), insert(5)]
      const results = yield* replica.apply(log, killing)
      assert.deepEqual(results.map((reply) => replies.decode(reply)._tag), log.map(() => "Done"))
      assert.deepEqual([store.got, rowsIn(path)], [[3, 4], "2345"])
    }))

  it.live("opens the file once for callers that come at the same time", () =>
    Effect.gen(function*() {
      const { path } = yield* stopped
      const replica = yield* start(path, [], false)
      const calls = vi.spyOn(oldOf(replica).writer, "call")
      const opening = yield* Effect.forkChild(replica.open, { startImmediately: true })
      yield* replica.apply(logOf(2))
      yield* Fiber.join(opening)
      assert.deepEqual(calls.mock.calls.map(([method]) => method), ["state", "apply"])
      assert.strictEqual(rowsIn(path), "2")
    }))
})
