import { DatabaseSync } from "node:sqlite"
import { describe, expect, it, onTestFinished, vi } from "vitest"
import type { Outcome, Work } from "../../../../src/layers/sql/model/Messages.ts"
import type { Committed } from "../../../../src/services/StateMachine.ts"
import { randomBelow } from "../../../domain/Given.ts"
import { committedOf, type Copy, workOf } from "./copy.ts"
import { opened } from "./opened.ts"
import { drawWork, schema } from "./workload.ts"

const seeds = Array.from({ length: Number(process.env["SQL_SEEDS"] ?? 3) }, (_, i) => i + 1)

const rowsOf = (database: DatabaseSync, sql: string): Array<unknown> =>
  database.prepare(sql).all().map((row) => Object.values(row))

/** Returns the schema, and the rows of all tables of the program. */
const contentOf = (database: DatabaseSync, hasShadows: boolean): unknown => {
  const mine = "name not like '\\_titan%' escape '\\'"
  const kinds = `'table', 'virtual'${hasShadows ? ", 'shadow'" : ""}`
  const tables = database.prepare(
    `select name, wr from pragma_table_list where type in (${kinds}) and ${mine} and name not like '%_schema' order by 1`
  ).all()
  return [
    rowsOf(database, `select name, sql from sqlite_schema where ${mine}`),
    tables.map(({ name, wr }) => [name, rowsOf(database, `select ${wr ? "" : "rowid as _, "}* from ${name}`)])
  ]
}

const contentOfCopy = ({ path }: Copy, hasShadows = true): unknown => {
  using database = new DatabaseSync(path, { readOnly: true, readBigInts: hasShadows })
  return contentOf(database, hasShadows)
}

const store = (index: number) => ({ isDone: index % 3 > 0, reply: Uint8Array.of(index % 256) })

/** Runs statements in a transaction of their own. Returns their rows, or the error. */
const runPlain = (database: DatabaseSync, { statements }: Work): unknown => {
  database.exec("begin")
  try {
    const results = statements.map(({ isFirst, sql, values }) => {
      const rows = database.prepare(sql).all(...values.map((one) => BigInt(one as number))).map(Object.values)
      const changes = /^(?:insert|update|delete|replace|with)/.test(sql) ? rowsOf(database, "select changes()") : [[0]]
      return [isFirst === true ? rows.slice(0, 1) : rows, changes]
    })
    database.exec("commit")
    return results
  } catch (error) {
    if (database.isTransaction) database.exec("rollback")
    return (error as Error).message
  }
}

describe("replies and data", () => {
  it.each(seeds)("depend only on the commands, with seed %i", (seed) => {
    const below = randomBelow(seed)
    const [calm, busy] = [opened(schema), opened(schema)]
    calm.store = busy.store = store
    const log: Array<Committed> = []
    const expected: Array<Outcome> = []
    for (let i = 0; i < 250; i++) {
      const proof = { schema: calm.writer.state().schema, sqlite: 0 }
      const part = below(10) === 0 ? Uint8Array.of(1) : undefined
      log.push(committedOf(calm.after + 1, drawWork(below, false), proof, part))
      expected.push(...calm.apply(log.slice(-1)))
    }
    vi.stubEnv("TZ", "Pacific/Chatham")
    onTestFinished(() => void vi.unstubAllEnvs())
    for (let at = 0; at < log.length;) {
      for (let n = below(6); n > 0; n--) busy.writer.rehearse(drawWork(below, false))
      if (below(4) === 0) {
        // The node begins again at its snapshot.
        busy.restart()
        at = Math.max(0, at - below(10))
        busy.after = at + 1
      }
      const next = log.slice(at, at + 1 + below(25))
      expect(busy.apply(next)).toEqual(expected.slice(at, at += next.length))
    }
    expect(contentOfCopy(busy)).toEqual(contentOfCopy(calm))
    expect(busy.read("pragma integrity_check")).toEqual([["ok"]])
    expect(new Set(expected.map(({ _tag }) => _tag))).toEqual(new Set(["Done", "Failed", "StoreRefused"]))
  })

  it.each(seeds)("are those of one plain SQLite, with seed %i", (seed) => {
    const below = randomBelow(seed)
    const copy = opened(schema)
    using plain = new DatabaseSync(":memory:")
    plain.exec(schema)
    for (let i = 0; i < 300; i++) {
      const work = drawWork(below, true)
      const outcome = copy.commit(work)
      const got = outcome._tag === "Done"
        ? outcome.results.map(({ changes, rows }) => [rows, [[changes]]])
        : outcome._tag === "Failed" && outcome.message
      expect(got, JSON.stringify(work.statements)).toEqual(runPlain(plain, work))
    }
    expect(contentOfCopy(copy, false)).toEqual(contentOf(plain, false))
  })

  const skewed = `
    create table t (a, b);
    create index by_a on t (a);
    create index by_b on t (b);
    with recursive c (x) as (select 1 union all select x + 1 from c where x < 200) insert into t select x % 2, -x from c;
    analyze sqlite_schema`
  const first = "select rowid from t where a = 1 and b in (-1, -3, -5, -7, -9, -11, -13, -15, -17) limit 1"

  it("don't depend on the statistics of an analyze that was taken back", () => {
    const copy = opened(skewed)
    expect(copy.write(first)).toEqual([[1]])
    expect(copy.rehearse("analyze")._tag).toBe("Rehearsed")
    expect(copy.write(`${first} -- compiled anew`)).toEqual([[1]])
    const failing = workOf(["analyze", "select nothing"])
    expect(copy.apply(copy.commands(failing, workOf([first])))[1]).toMatchObject({ results: [{ rows: [[1]] }] })
    copy.write("analyze")
    expect(copy.write(first)).toEqual([[17]])
  })

  it("follow edited statistics at once, and not only after a restart", () => {
    const copy = opened(`${skewed}; analyze`)
    expect([copy.write(first), copy.read(first)]).toEqual([[[17]], [[17]]])
    copy.write("delete from sqlite_stat1")
    expect([copy.write(first), copy.read(first)]).toEqual([[[1]], [[1]]])
  })
})
