import { DatabaseSync } from "node:sqlite"
import { describe, expect, it, onTestFinished, vi } from "vitest"
import type { Outcome } from "../../../../src/features/sql/model/Messages.ts"
import type { Committed } from "../../../../src/services/StateMachine.ts"
import { randomBelow } from "../../../domain/Given.ts"
import { asPlain, contentOf, contentOfFile, runPlain } from "../engine/plain.ts"
import { workOf } from "../engine/work.ts"
import { drawWork, schema } from "../engine/workload.ts"
import { committedOf } from "./copy.ts"
import { opened } from "./opened.ts"

const seeds = Array.from({ length: Number(process.env["SQL_SEEDS"] ?? 3) }, (_, i) => i + 1)

const store = (index: number) => ({ isDone: index % 3 > 0, reply: Uint8Array.of(index % 256) })

describe("replies and data", () => {
  it.each(seeds)("depend only on the commands, with seed %i", (seed) => {
    const below = randomBelow(seed)
    const calm = opened(schema)
    const busy = opened(schema)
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
      if (below(4) === 0) {
        // The node begins again at its snapshot.
        busy.restart()
        at = Math.max(0, at - below(10))
        busy.after = at + 1
      }
      const next = log.slice(at, at + 1 + below(25))
      expect(busy.apply(next)).toEqual(expected.slice(at, at += next.length))
    }
    expect(contentOfFile(busy.path, true)).toEqual(contentOfFile(calm.path, true))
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
      expect(asPlain(copy.commit(work)), JSON.stringify(work.statements)).toEqual(runPlain(plain, work))
    }
    expect(contentOfFile(copy.path)).toEqual(contentOf(plain))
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
    expect(copy.takeBack("analyze")).toMatch(/^Statement/)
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
