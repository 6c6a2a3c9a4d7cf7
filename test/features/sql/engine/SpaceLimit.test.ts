import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { describe, expect, it, onTestFinished, vi } from "vitest"
import { reserveOf } from "../../../../src/features/sql/engine/SpaceLimit.ts"
import { keyOf } from "../../../../src/features/sql/model/Changes.ts"
import { pageBytes } from "../../../../src/features/sql/pages/ChangedPages.ts"
import { opened } from "./opened.ts"
import { workOf } from "./work.ts"

const mib = 1 << 20

const insert = (
  rows: number
): string => `with recursive n (i) as (select 1 union all select i + 1 from n where i < ${rows})
   insert into t select zeroblob(100000) from n`

/** Opens 2 MB of rows on a disk with 100 MiB free. The budget leaves `spareMib`. */
const limited = (spareMib: number, { isFull = false, isOverdrawn = false } = {}) => {
  const copy = opened(`create table t (v); ${insert(20)}`)
  const spy = vi.spyOn(Fs, "statfsSync").mockReturnValue({ bavail: 100, bsize: mib } as Fs.StatsFs)
  syncBuiltinESMExports()
  onTestFinished(() => {
    spy.mockRestore()
    syncBuiltinESMExports()
  })
  const run = (sql: string): string => {
    const { size, usedBytes } = copy.ledger
    const sizes = { heldBytes: (100 - spareMib) * mib, reserveBytes: 4 * mib, fileBytes: size * pageBytes, usedBytes }
    const outcome = copy.run(workOf([sql]), { budget: { ...sizes, isFull, isOverdrawn } })
    return outcome._tag === "Failed" ? outcome.reason : outcome._tag
  }
  return { copy, run }
}

describe("a writer that is short of room", () => {
  it("leaves the reserve to statements that add nothing", () => {
    const all = [insert(1), "vacuum", "update t set v = null where rowid = 1", "delete from t", "drop table t"]
    expect(all.map(limited(4).run)).toEqual(["Full", "Done", "Done", "Done", "Done"])
  })

  it("accepts only the growth that fits with its copies", () => {
    expect([insert(2), insert(10)].map(limited(6).run)).toEqual(["Done", "Full"])
  })

  it("accepts no growth while the node calls the disk full", () => {
    expect([insert(1), "delete from t"].map(limited(50, { isFull: true }).run)).toEqual(["Full", "Done"])
  })

  it.each([[false, "Full"], [true, "Done"]])(
    "takes the snapshot's room only if it is lost: %s",
    (isOverdrawn, result) => {
      expect(limited(-10, { isOverdrawn }).run("delete from t")).toBe(result)
    }
  )

  it.each([[50, true], [4, false]])("records deleted rows only if they fit into %i MiB", (spareMib, hasRows) => {
    const { copy, run } = limited(spareMib)
    const before = keyOf(copy.after)
    run("delete from t")
    const [section] = copy.chunksAfter(before)[0].flatMap(({ sections }) => sections)
    expect([section?.table, section?.runs.some(({ rows }) => rows.length > 0)]).toEqual(["t", hasRows])
  })
})

it("deletes lower the reserve of small and large databases", () => {
  const sizes = [[10, 10], [5, 10], [1000, 1000], [990, 1000], [500, 1000]] as const
  expect(sizes.map(([used, file]) => reserveOf(used * mib, file * mib) / mib)).toEqual([30, 15, 384, 374, 192])
})
