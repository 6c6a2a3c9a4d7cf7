import { DatabaseSync } from "node:sqlite"
import { describe, expect, it } from "vitest"
import { brief, timeMs, workOf } from "../engine/work.ts"
import { opened } from "./opened.ts"

const calls = ["date(", "time(", "datetime(", "julianday(", "unixepoch(", "strftime('%s %f %J %j', "]

const times = [
  ["'2024-02-29'", "'2024-01-31 10:00:00.5+02:00'", "'12:30'", "2460000.5", "2460000", "1700000000", "'1700000000'"],
  ["null", "''", "x''", "' now'", "cast('2024-01-01' as blob)", "'2024-01-01' || char(0) || 'x'", "9e999", "-1"]
].flat()

const modifiers = ["", ", '+1 month', 'floor'", ", 'auto'", ", 'unixepoch', 'subsec'", ", 'weekday 2'", ", null", ", 7"]

describe("the replaced functions", () => {
  it("give the values and types of SQLite's own for a given time", () => {
    using plain = new DatabaseSync(":memory:")
    const copy = opened()
    for (const time of times) {
      const all = calls.flatMap((call) => modifiers.map((modifier) => `${call}${time}${modifier})`))
      const others = [`timediff(${time}, '2020-03-01')`, `strftime(${time}, 0)`, "strftime()"]
      const sql = `select ${[...all, ...others].map((one) => `quote(${one})`).join()}`
      expect(copy.write(sql), time).toEqual([Object.values(plain.prepare(sql).get() ?? {})])
    }
  })

  it.each([
    ["datetime()", "2031-01-31 23:58:59"],
    ["current_timestamp || current_date || current_time", "2031-01-31 23:58:592031-01-3123:58:59"],
    ["time('SubSec')", "23:58:59.123"],
    ["time('subsec', 'auto')", "23:58:59.123"],
    ["time(cast('Now' as blob), 'utc')", "23:58:59"],
    ["unixepoch('now', 'subsec')", timeMs / 1000],
    ["strftime('%Y')", "2031"],
    ["date('now', '+1 month', 'floor')", "2031-02-28"],
    ["timediff('now', '2031-01-31')", "+0000-00-00 23:58:59.123"]
  ])("take the time of the command in %s", (expression, expected) => {
    expect(opened().write(`select ${expression}`)).toEqual([[expected]])
  })

  it("refuse the time zone, and report the next error as usual", () => {
    const copy = opened("create table t (a not null)")
    for (const sql of ["insert into t values (date(0, 'UTC'))", "select date('now', 'localtime')"]) {
      expect(copy.write(sql)).toMatch(/^Refused: .* time zone/)
      expect(copy.write("insert into t values (null)")).toMatch(/^Constraint: NOT NULL/)
    }
  })

  it("draw numbers that depend only on the seed", () => {
    const copy = opened()
    const draw = (seed: number) =>
      brief(copy.commit(workOf(["values (random()), (random())"], { seed: Buffer.of(seed) })))
    expect(draw(1)).toEqual(draw(1))
    expect(new Set([draw(1), draw(2)].flat(2)).size).toBe(4)
  })

  it("read the size of a random blob as SQLite does", () => {
    const copy = opened()
    const sizes = ["-5", "null", "2.9", "'12 monkeys'", "x'33'"].map((size) => `length(randomblob(${size}))`)
    expect(copy.write(`select ${sizes.join()}`)).toEqual([[1, 1, 2, 12, 3]])
    expect(copy.write("select randomblob(1e18)")).toMatch(/^Limit/)
  })
})
