import { assert, describe, it } from "@effect/vitest"
import { noop, origin } from "../../../../src/domain/Entry.ts"
import * as Log from "../../../../src/domain/Log.ts"
import { defaults } from "../../../../src/domain/Settings.ts"
import { marksMax } from "../../../../src/layers/archive/Limits.ts"
import { CommittedLog } from "../../../../src/layers/archive/uploading/CommittedLog.ts"

const follower = { role: { _tag: "Follower", leaderId: "n2" }, settings: defaults, leaderContactMs: 0 } as const

const prepare = (length: number) => {
  const entries = Array.from({ length }, (_, i) => ({ term: 1, index: i + 1, payload: noop }))
  const log = Log.append(Log.empty(origin), entries)
  const clock = { ms: 0 }
  const committed = new CommittedLog({ ...follower, log: Log.empty(origin), commitIndex: 0 }, {
    timeMs: () => clock.ms,
    now: () => clock.ms
  })
  committed.observe({ ...follower, log, commitIndex: 0 })
  const commit = (commitIndex: number, ms: number) => {
    clock.ms = ms
    committed.observe({ ...follower, log, commitIndex, leaderContactMs: ms })
  }
  return { log, committed, commit }
}

describe("the committed log", () => {
  it("has no uncommitted entry, also after a snapshot from the leader has replaced the log", () => {
    const { commit, committed } = prepare(10)
    commit(4, 1)
    assert.deepStrictEqual(committed.ranges, [{ first: 1, last: 4 }])
    const log = Log.append(Log.empty({ term: 2, index: 20 }), [{ term: 2, index: 21, payload: noop }])
    committed.observe({ ...follower, log, commitIndex: 21 })
    assert.deepStrictEqual(committed.ranges, [{ first: 1, last: 4 }, { first: 21, last: 21 }])
    committed.release(Infinity)
    assert.deepStrictEqual([committed.ranges, committed.keptBytes], [[{ first: 21, last: 21 }], 0])
  })

  it("gives the last entry of an upload the time of its commit", () => {
    const { commit, committed } = prepare(10)
    for (const [index, ms] of [[2, 100], [3, 100], [8, 200]] as const) commit(index, ms)
    const marks = committed.read({ first: 2, last: 5 }).marks.map(({ index, timeMs }) => [index, timeMs])
    assert.deepStrictEqual(marks, [[3, 100], [5, 200]])
  })

  it("flags the time of entries that waited through a silence of the leader", () => {
    const { commit, committed } = prepare(10)
    commit(2, 100)
    commit(4, 5000)
    assert.deepStrictEqual(committed.read({ first: 1, last: 4 }).marks.map(({ isLate }) => isLate), [undefined, true])
  })

  it("flags the time of an entry that arrives just after a silence of the leader", () => {
    const { commit, committed, log } = prepare(2)
    commit(2, 100)
    commit(2, 5000)
    const longer = Log.append(log, [{ term: 1, index: 3, payload: noop }])
    for (const commitIndex of [2, 3]) {
      committed.observe({ ...follower, log: longer, commitIndex, leaderContactMs: 5000 })
    }
    assert.deepStrictEqual(committed.read({ first: 1, last: 3 }).marks.map(({ isLate }) => isLate), [undefined, true])
  })

  it("flags the time of entries that a follower could not commit although it heard its leader", () => {
    const { commit, committed } = prepare(10)
    for (let ms = 100; ms < 5000; ms += 100) commit(2, ms)
    commit(4, 5000)
    assert.deepStrictEqual(committed.read({ first: 1, last: 4 }).marks.map(({ isLate }) => isLate), [undefined, true])
  })

  it("flags no exact time when it bounds its marks", () => {
    const count = marksMax + 10
    const { commit, committed } = prepare(count)
    for (let index = 1; index <= count; index++) commit(index, index)
    assert.isFalse(committed.read({ first: 1, last: count }).marks.some(({ isLate }) => isLate))
  })

  it("bounds its late marks too", () => {
    const count = marksMax + 10
    const { commit, committed } = prepare(count)
    for (let index = 1; index <= count; index++) commit(index, 5000 + index)
    const { marks } = committed.read({ first: 1, last: count })
    assert.isBelow(marks.length, marksMax)
    assert.isTrue(marks.every(({ isLate }) => isLate))
  })

  it("bounds its marks, and dates no entry too early or much too late", () => {
    const count = marksMax + 10
    const { commit, committed } = prepare(count)
    for (let index = 1; index <= count; index++) commit(index, index)
    const { marks } = committed.read({ first: 1, last: count })
    assert.isBelow(marks.length, marksMax)
    assert.isTrue(marks.every(({ index, timeMs }, i) => timeMs === index && index - (marks[i - 1]?.index ?? 0) <= 2))
    assert.strictEqual(marks.at(-1)?.index, count)
  })
})
