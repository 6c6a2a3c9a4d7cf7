/**
 * Tests that packed changes are small, and that watches get the same ones.
 *
 * @module-tag long/features
 */
import { Buffer } from "node:buffer"
import { describe, expect, it } from "vitest"
import { ChangePacker } from "../../../../src/features/sql/engine/ChangePacker.ts"
import { emptyPart } from "../../../../src/features/sql/pages/ChangedPages.ts"
import { distanceMax, RecentBytes } from "../../../../src/features/sql/pages/RecentBytes.ts"
import type { Chosen } from "./copy.ts"
import { opened } from "./opened.ts"
import { linesOf, numbers } from "./work.ts"

const below = (max: number) => Math.floor(Math.random() * max)

const noise = (length: number) => Uint8Array.from({ length }, () => below(256))

const table = "create table t (id integer primary key, n default 2, body default (randomblob(3000)))"

describe("packed changes", () => {
  it("unpack to the same bytes, with new packers, from copies, and beyond the longest distance", () => {
    const source = noise(100_000)
    const stretch = () => {
      const at = below(source.length)
      const length = below(2 ** below(19))
      return below(3) === 0 ? Buffer.alloc(length, noise(1 + below(9))) : source.subarray(at, at + length)
    }
    const drawn = () => Buffer.concat([noise(1), ...Array.from({ length: below(5) }, stretch)])
    let packer = new ChangePacker()
    let recent = new RecentBytes()
    for (let i = 0; i < 400; i++) {
      if (below(150) === 0) packer = new ChangePacker()
      if (below(30) === 0) recent = recent.copy()
      const piece = i === 200 ? Buffer.concat([source, Buffer.alloc(distanceMax), source]) : drawn()
      const { changes, pages } = packer.pack({ ...emptyPart, pages: drawn(), changes: [piece] })
      recent.add(pages)
      expect(changes.map((packed) => piece.equals(recent.unpack(packed)))).toEqual([true])
    }
  })

  it("give no bytes instead of wrong ones after other pages", () => {
    const row = noise(100)
    const recent = new RecentBytes()
    recent.add(noise(100))
    const { changes } = new ChangePacker().pack({ ...emptyPart, pages: row, changes: [row] })
    expect(changes.map((packed) => recent.unpack(packed).length)).toEqual([0])
  })

  it.each([
    ["insert into t default values", 1.05],
    [`${numbers(1000)} insert into t (n) select i from n`, 1.05],
    ["update t set n = n + 1", 2]
  ])("add little to the log: %s", (sql, factorMax) => {
    const logBytes = (chosen: Chosen) => {
      const copy = opened(`${table}; insert into t default values`, chosen)
      const before = copy.log.length
      copy.write(sql)
      return copy.log.slice(before).reduce((sum, { command }) => sum + command.length, 0)
    }
    expect(logBytes({}) / logBytes({ isRecorded: false })).toBeLessThan(factorMax)
  })
})

describe("the parts of a transaction", () => {
  it("are small if rows are recorded but no page changes", () => {
    const copy = opened(`${table}; ${numbers(1000)} insert into t (id) select i from n`)
    const { last } = copy.history
    copy.cut()
    copy.write("update t set n = 2")
    expect(Math.max(...copy.log.map(({ command }) => command.length))).toBeLessThan(512 << 10)
    expect(copy.chunksAfter(last)[1]).toBeGreaterThan(2 * 3000 * 1000)
  })

  it("have gaps instead of gigabytes of long names", () => {
    const copy = opened(`create table a (${"x".repeat(100_000)}); create table b (n);
      create trigger copied after insert on a begin insert into b values (1); end`)
    copy.write(`${numbers(20_000)} insert into a select i from n`)
    expect(linesOf(copy.chunksAfter(0n)[0]).toSorted()).toEqual(["a gap", "b gap"])
  })
})
