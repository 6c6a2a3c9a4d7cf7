/** Reads of a plain SQLite file, in this thread and in real processes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { Reader } from "../../../../../src/features/sql/engine/Reader.ts"
import { openWith } from "../../../../../src/features/sql/engine/UserFunctions.ts"
import { replies } from "../../../../../src/features/sql/model/Messages.ts"
import type { DatabaseOptions } from "../../../../../src/features/sql/model/Options.ts"
import type { Value } from "../../../../../src/features/sql/model/Values.ts"
import { Checkpoints } from "../../../../../src/features/sql/server/replica/Checkpoints.ts"
import { Readers } from "../../../../../src/features/sql/server/replica/Readers.ts"
import { inProcess, inThread, type MakeHost } from "../../../../../src/features/sql/server/SqliteProcess.ts"
import * as UserFunctions from "../../../../../src/features/sql/server/UserFunctions.ts"
import { temporaryDirectory } from "../../../../processes/withCluster.ts"

const schema = `
  create table t (id integer primary key, parent, v);
  create index t_parent on t (parent);
  create table small (id integer primary key, v);
  with recursive c (n) as (select 1 union all select n + 1 from c where n < 3000)
  insert into t select n, n / 10, iif(n = 3000, zeroblob(300000), 'v') from c;
  insert into small values (1, 'A b'), (2, 'c')`

const head = { revision: 1, schema: 1 }

const start = Effect.fnUntraced(function*(makeHost: MakeHost, options: DatabaseOptions = {}) {
  const path = join(yield* temporaryDirectory, "shop.db")
  const additions = UserFunctions.make(options)
  const file = openWith(path, {}, additions)
  file.exec(`pragma synchronous = off; pragma journal_mode = wal; ${schema}`)
  const present = Latch.makeUnsafe(true)
  const readers = new Readers({ path, additions }, makeHost, present, new Checkpoints(() => 0, Effect.void))
  yield* Effect.addFinalizer(() => Effect.map(Effect.andThen(present.close, readers.stop), () => file.close()))
  /** Returns the values of all rows, or the failure as text. */
  const read = (sql: string, ...values: Array<Value>) =>
    Effect.map(readers.read({ sql, values }, head, 50_000), (reply): unknown => {
      const outcome = replies.decode(reply)
      if (outcome._tag === "Failed") return `${outcome.reason}: ${outcome.message}`
      return outcome._tag === "Done" ? outcome.results[0]?.rows.flat() : outcome
    })
  const isAtOnce = (sql: string, ...values: Array<Value>) =>
    readers.readAtOnce({ sql, values }, head, true)?._tag === "Done"
  // The first call tells the schema.
  isAtOnce("select 1")
  return { file, isAtOnce, path, read, readers }
})

describe("a range", () => {
  it.effect("runs in the server's thread only if each pass of its loop returns a row", () =>
    Effect.gen(function*() {
      const { isAtOnce, read } = yield* start(inThread)
      const ranges = [
        "select * from t where id >= 7 order by id limit 10",
        "select * from t where id between 7 and 9",
        "select v from t where parent = 3 order by id desc",
        "select * from small"
      ]
      const others = [
        "select * from t where v = 'x' limit 1",
        "select * from t where parent = 3 and v = 'x'",
        "select * from t limit 1 offset 2000",
        "select id from t order by v limit 1",
        "select distinct v from small",
        "select sum(id) from t",
        "select parent from t group by parent limit 1",
        "select hex(v) from t limit 1",
        "select t.id from t cross join small on small.id = t.parent limit 1",
        "select (select count(*) from t) from small",
        "select id from small union all select id from t where v = 'x'",
        "select * from json_each('[1]')"
      ]
      for (const sql of [...ranges, ...others]) assert.isArray(yield* read(sql))
      assert.deepEqual([...ranges, ...others].filter((sql) => isAtOnce(sql)), ranges)
    }))

  it.effect("leaves the server's thread while it has many rows or bytes", () =>
    Effect.gen(function*() {
      const { isAtOnce, read } = yield* start(inThread)
      const sql = "select v from t where id >= ? limit ?"
      for (const [from, rows] of [[1, 101], [3000, 1]] as const) {
        yield* read(sql, 1, 100)
        assert.isTrue(isAtOnce(sql, 1, 100))
        assert.isFalse(isAtOnce(sql, from, rows))
        assert.lengthOf((yield* read(sql, from, rows)) as Array<Value>, rows)
        assert.isFalse(isAtOnce(sql, 1, 1))
      }
    }))

  it.effect("with a constant limit returns values of any length in the server's thread", () =>
    Effect.gen(function*() {
      const { file, read, readers } = yield* start(inThread)
      const texts = ["€".repeat(2048), "€".repeat(2049), "x".repeat(100_000)]
      for (const text of texts) file.prepare("insert into small (v) values (?)").run(text)
      const sql = "select v from small where id between ? and ? limit 100"
      assert.deepEqual(yield* read(sql, 3, 5), texts)
      for (const to of [4, 5]) {
        const outcome = readers.readAtOnce({ sql, values: [3, to] }, head, true)
        assert.deepEqual(outcome?._tag === "Done" && outcome.results[0]?.rows.flat(), texts.slice(0, to - 2))
      }
    }))
})

it.effect("the estimate of a read grows with the rows that it scans", () =>
  Effect.gen(function*() {
    const reader = new Reader({ path: (yield* start(inThread)).path })
    yield* Effect.addFinalizer(() => Effect.sync(() => reader.close()))
    const estimates = [
      "select * from t where id in (1, 2)",
      "select sum(id) from t where parent = 1",
      "select * from small order by v",
      "select count(*) from t",
      "select sum(a.id) from t a, t b where a.id > 5"
    ].map((sql) => reader.estimate(sql, 1))
    assert.deepEqual(estimates, [0, 1, 2, 3000, 9_000_000])
  }))

const functions: DatabaseOptions["functions"] = {
  slug: { deterministic: true, call: (text: string) => text.toLowerCase().replace(" ", "-") },
  same: (value) => value,
  types: (...values) => values.map((value) => typeof value).join(),
  yes: () => true,
  fails: () => assert.fail("no luck"),
  later: (() => Promise.reject(new Error("late"))) as never,
  forgets: (() => {}) as never,
  today: (() => new Date()) as never
}

const testFunctions = (makeHost: MakeHost) =>
  Effect.gen(function*() {
    const { file, read } = yield* start(makeHost, { functions })
    file.exec("create index slugs on small (slug(v))")
    assert.throws(() => file.exec("create index others on small (same(v))"), /non-deterministic/)
    assert.deepEqual(yield* read("select id, slug(v) from small where slug(v) = 'a-b'"), [1, "a-b"])
    for (const value of [null, 7, 1.5, 2n ** 62n, "ß😀", new Uint8Array(600_000).fill(7)]) {
      assert.deepEqual(yield* read("select same(?1) is ?1, typeof(same(?1)) = typeof(?1)", value), [1, 1])
    }
    assert.deepEqual(yield* read("select types(1, 1 << 62), yes()"), ["number,bigint", 1])
    const failures = {
      "fails()": /^Statement: fails\(\) failed: no luck/,
      "later()": /^Statement: later\(\) returned a promise/,
      "forgets()": /^Statement: the result of forgets\(\) is undefined; return null/,
      "today()": /^Statement: the result of today\(\) .* return date.toISOString/,
      "load_extension('vec0')": /^Refused: load_extension/
    }
    for (const [call, message] of Object.entries(failures)) {
      assert.match(`${yield* read(`select ${call} from small`)}`, message)
    }
  })

it.effect("a statement calls the functions of the program", () => testFunctions(inThread))

describe("in processes", { tags: "slow" }, () => {
  it.live("a statement calls the functions of the program", () => testFunctions(inProcess))

  it.live("new lookups are answered while many reports run and wait", () =>
    Effect.gen(function*() {
      const { read } = yield* start(inProcess)
      const report = (n: number) => read(`select count(*) from t a, t b, t c where a.id + b.id + c.id = ${n}`)
      const reports = yield* Effect.forEach(
        Array.from({ length: 30 }, (_, n) => report(n)),
        (one) => Effect.forkDetach(one, { startImmediately: true })
      )
      assert.deepEqual(yield* read("select id from t where id in (1, 2)"), [1, 2])
      assert.deepEqual(yield* read("select id from small order by v desc"), [2, 1])
      assert.isTrue(reports.every((one) => one.pollUnsafe() === undefined))
    }), { tags: "long/faults" })

  it.live.skipIf(process.platform !== "linux")(
    "a read runs again if its process is killed",
    () =>
      Effect.gen(function*() {
        const children = () => readFileSync(`/proc/self/task/${process.pid}/children`, "utf8").match(/\d+/g) ?? []
        const others = new Set(children())
        let calls = 0
        const killOnce = () => {
          if (calls++ === 0) process.kill(Number(children().find((pid) => !others.has(pid))), "SIGKILL")
          return calls
        }
        const { read } = yield* start(inProcess, { functions: { killOnce } })
        assert.deepEqual(yield* read("select killOnce()"), [2])
      })
  )
})
