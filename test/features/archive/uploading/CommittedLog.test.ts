import { assert, describe, it } from "@effect/vitest"
import { command, noop, origin, type Payload } from "../../../../src/domain/Entry.ts"
import * as Log from "../../../../src/domain/Log.ts"
import { marksMax } from "../../../../src/features/archive/Limits.ts"
import { CommittedLog } from "../../../../src/features/archive/uploading/CommittedLog.ts"
import * as BatchTimes from "../../../../src/services/node/own-entries/BatchTimes.ts"

const write = command(Uint8Array.of(1))

const time = (timeMs: number): Payload => ({ _tag: "SessionCommand", timeMs: 0, ...BatchTimes.entry(timeMs) })

/** Starts at the time 9000, with a committed log that has these payloads in each term. */
const restarted = (...terms: ReadonlyArray<ReadonlyArray<Payload>>) => {
  const entries = terms.flatMap((payloads, i) => payloads.map((payload) => ({ term: i + 1, payload })))
  const log = Log.append(Log.empty(origin), entries.map(({ payload, term }, i) => ({ term, payload, index: i + 1 })))
  const committed = new CommittedLog({ log, commitIndex: log.lastIndex }, { timeMs: () => 9000, now: () => 0 })
  const marks = (first: number, last: number) =>
    committed.read({ first, last }).marks.map(({ index, isLate, timeMs }) =>
      `${index} ${isLate ? "by" : "at"} ${timeMs}`
    )
  return { log, committed, marks }
}

const prepare = (length: number) => {
  const entries = Array.from({ length }, (_, i) => ({ term: 1, index: i + 1, payload: noop }))
  const log = Log.append(Log.empty(origin), entries)
  const clock = { ms: 0 }
  const committed = new CommittedLog(
    { log: Log.empty(origin), commitIndex: 0 },
    { timeMs: () => clock.ms, now: () => clock.ms }
  )
  committed.observe({ log, commitIndex: 0 })
  const commit = (commitIndex: number, ms: number) => {
    clock.ms = ms
    committed.observe({ log, commitIndex })
  }
  return { log, committed, commit }
}

describe("the committed log", () => {
  it("has no uncommitted entry, also after a snapshot from the leader has replaced the log", () => {
    const { commit, committed } = prepare(10)
    commit(4, 1)
    assert.deepStrictEqual(committed.ranges, [{ first: 1, last: 4 }])
    const log = Log.append(Log.empty({ term: 2, index: 20 }), [{ term: 2, index: 21, payload: noop }])
    committed.observe({ log, commitIndex: 21 })
    assert.deepStrictEqual(committed.ranges, [{ first: 1, last: 4 }, { first: 21, last: 21 }])
    committed.release(Infinity)
    assert.deepStrictEqual([committed.ranges, committed.keptBytes], [[{ first: 21, last: 21 }], 0])
  })

  it("gives commands the time of their batch, wherever an upload begins and ends", () => {
    const { marks } = restarted([time(100), write, write, time(100), write, time(200), write, write])
    assert.deepStrictEqual(marks(3, 7), ["5 at 100", "7 at 200"])
  })

  it("gives other entries the next time, or else that at which it saw them", () => {
    const { marks } = restarted([time(100), write], [noop, time(200), write], [noop])
    assert.deepStrictEqual(marks(1, 3), ["2 at 100", "3 at 200"])
    assert.deepStrictEqual(marks(1, 6), ["2 at 100", "5 at 200", "6 at 9000"])
  })

  it("flags the commands of a leader that wrote no times", () => {
    const { marks } = restarted([time(100), write], [noop, write], [noop, time(200), write], [noop, write])
    assert.deepStrictEqual(marks(1, 9), ["2 at 100", "5 by 200", "7 at 200", "9 by 9000"])
    assert.deepStrictEqual(marks(4, 4), ["4 by 200"])
  })

  it("keeps the time of a batch whose beginning it has freed", () => {
    const { committed, log, marks } = restarted([time(100), write, write])
    committed.observe({ log: Log.compact(log, 2), commitIndex: 3 })
    committed.release(2)
    assert.deepStrictEqual(marks(3, 3), ["3 at 100"])
  })

  it("knows the age of commits beyond its bound for marks", () => {
    const count = marksMax + 10
    const { commit, committed } = prepare(count)
    for (let index = 1; index <= count; index++) commit(index, index)
    assert.closeTo(committed.ageAfter(999), count - 1000, 2)
  })
})
