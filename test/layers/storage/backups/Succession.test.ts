import { assert, describe, it } from "@effect/vitest"
import { firstIndexAt, termAt } from "../../../../src/domain/Numbering.ts"
import { aheadUntilMs, indexAfter, indexAt, type Source } from "../../../../src/layers/storage/backups/Succession.ts"
import * as RestoredId from "../../../../src/layers/wire/RestoredId.ts"
import { Draws } from "../../../../src/testing/Draws.ts"

const startMs = Date.UTC(2027, 0, 1)
const minuteMs = 60_000
const hourMs = 60 * minuteMs

/** The clock's index at `startMs`. */
const present = 4_138_486_592_000

const created: Source = { clusterId: "first", last: { term: termAt(startMs), index: firstIndexAt(startMs) + 10 } }

const after = (source: Source, timeMs: number): number => indexAfter(source, timeMs) ?? assert.fail("refused")

/** Returns a cluster that has replaced `source`, and has written `writes` entries. */
const replaced = (how: "restored" | "recovered", source: Source, timeMs: number, writes = 10): Source => ({
  clusterId: how === "restored" ? RestoredId.make(timeMs, "0123456789abcdef") : "recovered",
  last: { term: termAt(timeMs) + 2, index: after(source, timeMs) + writes }
})

describe("the beginning of a restored or recovered cluster", () => {
  it("is the clock's index, as in 0.6.0, if the source was created empty", () => {
    assert.strictEqual(after(created, startMs), present)
    assert.strictEqual(after(created, startMs + minuteMs), present + 7_864_320)
    assert.strictEqual(after({ clusterId: "counted", last: { term: 3, index: 40 } }, startMs), present)
    assert.isUndefined(aheadUntilMs(present, startMs))
  })

  it("rises with the time if the source was just restored, whichever of its backups is used", () => {
    for (const writes of [0, 10, 400_000_000]) {
      const source = replaced("restored", created, startMs, writes)
      assert.strictEqual(after(source, startMs + minuteMs), present + 3e9 + 1_966_080)
      assert.strictEqual(after(source, startMs + 2 * minuteMs), present + 3e9 + 3_932_160)
    }
    assert.strictEqual(aheadUntilMs(present + 3e9, startMs), startMs + 22_889_000)
  })

  it("is the same for the first snapshot of a restored cluster, which has an old term", () => {
    const source = { ...replaced("restored", created, startMs), last: { term: 3, index: present } }
    assert.strictEqual(after(source, startMs + minuteMs), present + 3e9 + 1_966_080)
  })

  it("returns to the clock's index after 8.5 hours, so that restores use up no indices", () => {
    let source = replaced("restored", created, startMs)
    assert.isAbove(after(source, startMs + 8.4 * hourMs), indexAt(startMs + 8.4 * hourMs))
    for (let i = 1; i <= 1000; i++) {
      const timeMs = startMs + i * 8.5 * hourMs
      source = replaced(i % 3 === 0 ? "recovered" : "restored", source, timeMs, 0)
      assert.strictEqual(source.last.index, indexAt(timeMs))
    }
  })

  it("is above all earlier clusters in chains that use the latest source again, or the latest cluster", () => {
    for (let seed = 1; seed <= 300; seed++) {
      const draws = new Draws(seed)
      let source = created
      let latest = created
      let timeMs = startMs
      for (let i = 0; i < 30; i++) {
        if (draws.happens(0.5)) source = latest
        const lifeMs = draws.between(1000, draws.pick([2000, minuteMs, hourMs, 20 * hourMs]))
        const next = replaced(draws.pick(["restored", "recovered"] as const), source, timeMs, 10 * lifeMs)
        const beginning = after(source, timeMs)
        assert.isAbove(beginning, latest.last.index, `seed ${seed}, cluster ${i}`)
        assert.isAtLeast(beginning - source.last.index, 2.25e9)
        latest = next
        timeMs += lifeMs
      }
    }
  })

  it("is unknown if the time is out of range, or hours before the source's cluster began", () => {
    const source = replaced("restored", created, startMs)
    assert.strictEqual(after(source, startMs - minuteMs), present + 3e9 - 1_966_080)
    assert.isUndefined(indexAfter(source, startMs - 7 * hourMs))
    for (const timeMs of [0, Date.UTC(2061, 0)]) {
      assert.isUndefined(indexAfter({ clusterId: "counted", last: { term: 3, index: 40 } }, timeMs))
    }
  })
})
