/**
 * Sends the writer's pages into a file, and compares that with one plain SQLite.
 *
 * @module-tag long/features
 */
import { DatabaseSync } from "node:sqlite"
import { describe, expect, it } from "vitest"
import { randomBelow } from "../../../domain/Given.ts"
import type { Copy } from "../engine/copy.ts"
import { opened } from "../engine/opened.ts"
import { asPlain, contentOf, contentOfFile, runPlain } from "../engine/plain.ts"
import { numbers, workOf } from "../engine/work.ts"
import { drawWork, schema } from "../engine/workload.ts"

const seeds = Array.from({ length: Number(process.env["SQL_SEEDS"] ?? 2) }, (_, i) => i + 1)

const bulk = "create table bulk (id integer primary key, text)"

/** Each row takes about one page. */
const grow = (rows: number, letter = "x"): string =>
  `${numbers(rows)} insert into bulk (text) select i || printf('%.3500c', '${letter}') from n`

const drawBulk = (below: (max: number) => number): ReadonlyArray<string> =>
  [
    [grow(1 + below(200))],
    [`update bulk set text = upper(text) || id where id % 3 = ${below(3)}`],
    [`delete from bulk where id % 4 <> ${below(4)}`],
    ["delete from bulk"],
    ["vacuum"],
    // SQLite never writes the pages that a transaction adds and frees.
    [grow(below(50) + 1), "delete from bulk where id > 3"],
    ["savepoint s", grow(30, "y"), "rollback to s", grow(2)],
    [grow(30), "select nothing"]
  ][below(8)] ?? []

const expectChecksums = ({ file, ledger }: Copy): void => {
  for (let number = 1; number <= ledger.size; number++) file.read(number, ledger)
  expect([file.size, file.stamp]).toEqual([ledger.size, ledger.stamp])
}

describe("a file of pages", { tags: "slow" }, () => {
  it.each(seeds)("equals one plain SQLite, with seed %i", (seed) => {
    const below = randomBelow(seed)
    const copy = opened(`${schema}; ${bulk}`, { isRecorded: seed % 2 === 1 })
    using plain = new DatabaseSync(":memory:")
    plain.exec(`${schema}; ${bulk}`)
    using reader = new DatabaseSync(copy.path, { readOnly: true })
    let held: unknown
    const toggleReader = (): void => {
      copy.flush()
      if (held === undefined) reader.exec("begin; select * from sqlite_schema")
      else expect(contentOf(reader)).toEqual(held)
      if (held !== undefined) reader.exec("rollback")
      held = held === undefined ? contentOf(plain) : undefined
    }
    const events = [
      toggleReader,
      () => copy.flush(),
      () => copy.checkpoint(),
      () => copy.cut(),
      () => copy.restart(),
      () => expect(copy.run(workOf([grow(250, "z")]), {}, 1 + below(3))._tag).toBe("Again")
    ]
    for (let i = 0; i < 250; i++) {
      const work = below(5) === 0 ? workOf(drawBulk(below)) : drawWork(below, true)
      if (work.statements.length === 1 && work.statements[0]?.sql === "savepoint s") continue
      expect(asPlain(copy.commit(work)), JSON.stringify(work.statements)).toEqual(runPlain(plain, work))
      events[below(30)]?.()
    }
    copy.flush()
    expect(contentOfFile(copy.path)).toEqual(contentOf(plain))
    expectChecksums(copy)
  })

  const summary = "select count(*), sum(length(text)) from bulk"

  it("takes a transaction with more frames than a block of the index, while a reader keeps its view", () => {
    const copy = opened(bulk, { isRecorded: false })
    copy.write(grow(1))
    copy.flush()
    using reader = new DatabaseSync(copy.path, { readOnly: true, returnArrays: true })
    reader.exec("begin; select * from sqlite_schema")
    copy.write(grow(8300))
    const expected = copy.write(summary)
    expect([copy.read(summary), reader.prepare(summary).all()]).toEqual([expected, [[1, 3501]]])
    copy.restart()
    expect([copy.read(summary), copy.read("pragma integrity_check")]).toEqual([expected, [["ok"]]])
    expectChecksums(copy)
  })

  it("has none of the pages that the writer has spilled and taken back", () => {
    const copy = opened(bulk, { isRecorded: false })
    // This is more than the writer's cache.
    const spilling = grow(8500, "y")
    expect(copy.write(spilling, "select nothing")).toMatch(/^Statement/)
    expect(copy.write("update bulk set id = 0 where 0")).toEqual([])
    copy.write(grow(40))
    copy.write(grow(1), "savepoint s", "delete from bulk", spilling, "rollback to s", grow(1))
    copy.write(grow(1))
    expect(copy.read("select count(*), sum(text like '%x') from bulk")).toEqual([[43, 43]])
    expect(copy.read("pragma integrity_check")).toEqual([["ok"]])
    expectChecksums(copy)
  })
})
