/** The log as a value, compared with a plain array. */
import { assert, describe, it } from "@effect/vitest"
import { ofVoters } from "../../src/domain/Configuration.ts"
import { command, type Entry, type EntryId, memoryBytes, noop, origin, type Payload } from "../../src/domain/Entry.ts"
import * as Log from "../../src/domain/Log.ts"
import { entriesOf, entry, randomBelow, repeat } from "./Given.ts"

const contents = (log: Log.Log): ReadonlyArray<Entry> =>
  Log.slice(log, { from: Log.firstIndex(log), to: log.lastIndex })

/**
 * Checks that every function of the log gives the same result as `oracle`, the array of the entries
 * after `prev`.
 */
const agree = (
  log: Log.Log,
  oracle: ReadonlyArray<Entry>,
  probes: ReadonlyArray<number>,
  prev: EntryId = origin
): void => {
  const last = prev.index + oracle.length
  assert.deepEqual([log.prev, Log.firstIndex(log), log.lastIndex], [prev, prev.index + 1, last])
  assert.deepEqual(Log.lastId(log), { term: oracle[oracle.length - 1]?.term ?? prev.term, index: last })
  for (const index of probes) {
    const held = oracle[index - prev.index - 1]
    assert.strictEqual(Log.entryAt(log, index), held)
    const term = index === prev.index ? prev.term : held?.term
    assert.strictEqual(Log.termAt(log, index), term)
    assert.isTrue(term === undefined || Log.matches(log, { term, index }))
    if (held === undefined) continue
    const before = (found: number): number => prev.index + found + 1
    assert.strictEqual(
      Log.firstIndexOfTermAt(log, index),
      before(oracle.findIndex((entry) => entry.term === held.term))
    )
    for (const upTo of [held.term, held.term - 1]) {
      assert.strictEqual(
        Log.lastIndexUpToTerm(log, upTo),
        before(oracle.findLastIndex((entry) => entry.term <= upTo))
      )
    }
    const range = { from: index - 20, to: index + 20 }
    const inRange = oracle.slice(Math.max(range.from - prev.index - 1, 0), range.to - prev.index)
    assert.strictEqual(Log.countBytes(log, range), inRange.reduce((sum, entry) => sum + memoryBytes(entry), 0))
  }
  assert.strictEqual(log.bytes, oracle.reduce((sum, entry) => sum + memoryBytes(entry), 0))
}

interface View {
  readonly log: Log.Log
  readonly oracle: ReadonlyArray<Entry>
  readonly prev: EntryId
}

/** Cuts a view somewhere, and appends other entries. */
const branched = ({ log, oracle, prev }: View, below: (max: number) => number): View => {
  const kept = below(2) === 0 ? oracle.length : below(oracle.length + 1)
  const term = (oracle[kept - 1]?.term ?? prev.term) + below(2)
  const added = Array.from({ length: below(10_000 - kept > 700 ? 700 : 2) }, (_, j): Entry => ({
    term,
    index: prev.index + kept + 1 + j,
    payload: noop
  }))
  return {
    log: Log.append(Log.truncate(log, prev.index + kept), added),
    oracle: [...oracle.slice(0, kept), ...added],
    prev
  }
}

/** Compacts a view somewhere, half of the time near the end of a chunk. */
const compacted = ({ log, oracle, prev }: View, below: (max: number) => number): View => {
  const border = 1024 * below(10) - log.offset - 1 + below(3)
  const given = below(2) === 0 && border <= oracle.length ? Math.max(border, 0) : below(oracle.length + 1)
  const last = oracle[given - 1]
  return {
    log: Log.compact(log, prev.index + given),
    oracle: oracle.slice(given),
    prev: last === undefined ? prev : { term: last.term, index: last.index }
  }
}

describe("Log", () => {
  it("an empty log ends at the entry before its start (prev)", () => {
    const log = Log.empty(origin)
    assert.deepEqual([Log.lastId(log), Log.termAt(log, 0), Log.termAt(log, 1)], [origin, 0, undefined])
    assert.isTrue(Log.matches(log, origin))
    assert.strictEqual(Log.append(log, []), log)
  })

  it("a log after a snapshot knows the entry before its start, and no earlier one", () => {
    const log = Log.append(Log.empty({ term: 3, index: 100 }), entriesOf([3, 3, 4], 101))
    assert.deepEqual([99, 100, 101, 103, 104].map((index) => Log.termAt(log, index)), [undefined, 3, 3, 4, undefined])
    assert.deepEqual([Log.entryAt(log, 100), Log.entryAt(log, 101)], [undefined, entry(3, 101)])
    assert.deepEqual(contents(Log.truncate(log, 101)), [entry(3, 101)])
    assert.deepEqual(Log.lastId(Log.truncate(log, 100)), { term: 3, index: 100 })
  })

  it("10,000 entries, appended one by one or at once, are the same log", () => {
    const entries = entriesOf([...repeat(1, 3000), ...repeat(2, 4000), ...repeat(7, 3000)])
    let one = Log.empty(origin)
    for (const entry of entries) one = Log.append(one, [entry])
    const all = Log.append(Log.empty(origin), entries)
    assert.deepEqual(contents(one), entries)
    assert.deepEqual(contents(all), entries)
    assert.deepEqual([one.terms, one.lastIndex], [all.terms, all.lastIndex])
    agree(all, entries, [0, 1, 1023, 1024, 1025, 2048, 3000, 3001, 7000, 7001, 10_000, 10_001])
  })

  it("two logs that continue the same log do not affect each other, at every boundary of a chunk", () => {
    for (const length of [0, 1, 1023, 1024, 1025, 2047, 2048, 2049]) {
      const past = Log.append(Log.empty(origin), entriesOf(repeat(1, length)))
      const left = Log.append(past, entriesOf(repeat(2, 1100), length + 1))
      const right = Log.append(past, entriesOf(repeat(3, 1100), length + 1))
      assert.deepEqual(contents(past), entriesOf(repeat(1, length)))
      assert.deepEqual(contents(left).slice(length), entriesOf(repeat(2, 1100), length + 1))
      assert.deepEqual(contents(right).slice(length), entriesOf(repeat(3, 1100), length + 1))
    }
  })

  it("truncating a view and appending to it leaves the longer view unchanged", () => {
    for (const length of [1, 500, 1024, 1500, 2048]) {
      const long = Log.append(Log.empty(origin), entriesOf(repeat(1, 2500)))
      const cut = Log.append(Log.truncate(long, length), entriesOf([2, 2], length + 1))
      assert.deepEqual(contents(long), entriesOf(repeat(1, 2500)))
      assert.deepEqual(contents(cut).slice(length), entriesOf([2, 2], length + 1))
    }
  })

  for (const [tags, seeds] of [["slow", 15], ["long/seeds", 60]] as const) {
    it(`views that branch never affect each other, compacted or not (${seeds} seeds, up to 10,000 entries)`, {
      tags
    }, () => {
      for (let seed = 0; seed < seeds; seed++) {
        const below = randomBelow(seed)
        const start = seed % 10 === 0 ? entriesOf(repeat(1, 9000)) : []
        const views: Array<View> = [{ log: Log.append(Log.empty(origin), start), oracle: start, prev: origin }]
        for (let i = 0; i < 40; i++) {
          const view = views[below(views.length)]
          if (view !== undefined) views.push(below(3) === 0 ? compacted(view, below) : branched(view, below))
        }
        for (const { log, oracle, prev } of views) {
          const last = prev.index + oracle.length
          const probes = Array.from({ length: 20 }, () => prev.index + below(oracle.length + 2))
          agree(log, oracle, [0, 1, 1024, 1025, prev.index, prev.index + 1, last, last + 1, ...probes], prev)
        }
        const [some] = views.slice(-1)
        if (some !== undefined) assert.deepEqual(contents(some.log), some.oracle)
      }
    })
  }

  it("entriesFrom limits the number and the bytes, and returns at least one entry if there is any", () => {
    const log = Log.append(Log.empty(origin), entriesOf(repeat(1, 9)))
    const take = (from: number, entriesMax: number, bytesMax: number) =>
      Log.entriesFrom(log, from, { entriesMax, bytesMax }).map((entry) => entry.index)
    assert.deepEqual(take(3, 4, Infinity), [3, 4, 5, 6])
    assert.deepEqual(take(8, 4, Infinity), [8, 9])
    assert.deepEqual(take(1, 9, 27 * 3), [1, 2, 3])
    assert.deepEqual(take(1, 9, 27 * 3 - 1), [1, 2])
    assert.deepEqual(take(1, 9, 1), [1])
    assert.deepEqual(take(10, 9, 1), [])
  })
})

describe("a log whose applied entries are packed", () => {
  const payloads: ReadonlyArray<(index: number) => Payload> = [
    () => noop,
    (index) => command(new Uint8Array(index % 50).fill(index)),
    (index) => ({
      _tag: "SessionCommand",
      timeMs: 2 ** 41 + index,
      sequenced: { session: 2 ** 47 + index, sequence: index, firstUnanswered: 1 },
      bytes: new Uint8Array(index % 7).fill(index)
    }),
    (index) => ({ _tag: "OpenSession", timeMs: index, sessionsMax: 10, timeoutMs: 1000 }),
    (index) => command(new Uint8Array(4090 + index % 9).fill(index)),
    () => ({ _tag: "Configuration", configuration: ofVoters(["n1"]) }),
    () => ({ _tag: "Level", level: 1 })
  ]
  const entries = Array.from({ length: 5000 }, (_, i): Entry => ({
    term: 1 + Math.floor(i / 1500),
    index: i + 1,
    payload: payloads[i % payloads.length]?.(i + 1) ?? noop
  }))
  const whole = Log.append(Log.empty(origin), entries)

  it("has the same entries in less memory, and their sizes add up", () => {
    for (const index of [0, 1023, 1024, 1025, 3072, 5000]) {
      const log = Log.pack(whole, index)
      assert.deepEqual(contents(log), entries)
      assert.strictEqual(log.bytes, Log.countBytes(log, { from: 1, to: 5000 }))
      if (index < 1024) assert.strictEqual(log, whole)
      else assert.isBelow(log.bytes, whole.bytes - index * 100)
      assert.strictEqual(
        Log.countPackedBytes(log, { from: 3, to: 4999 }),
        Log.countPackedBytes(whole, { from: 3, to: 4999 })
      )
    }
  })

  it("can be packed again and compacted, and continues after the applied entries", () => {
    const log = Log.pack(Log.pack(whole, 2000), 4500)
    const others = entriesOf([9, 9], 4501)
    for (const index of [1, 1024, 1500, 4096, 4097]) {
      const rest = Log.compact(log, index)
      assert.deepEqual(contents(rest), entries.slice(index))
      assert.strictEqual(rest.bytes, Log.countBytes(rest, { from: 1, to: 5000 }))
      const front = index % 1024 === 0 ? entries[index]?.payload : noop
      assert.deepEqual(rest.chunks[0]?.at(0)?.payload, front, "the memory of a command is free")
      assert.deepEqual(contents(Log.pack(Log.compact(whole, index), 5000)), entries.slice(index))
      const cut = Log.append(Log.truncate(rest, 4500), others)
      assert.deepEqual(contents(cut), [...entries.slice(index, 4500), ...others])
      assert.strictEqual(cut.bytes, Log.countBytes(cut, { from: 1, to: 5000 }))
    }
    assert.deepEqual(contents(whole), entries)
    assert.throws(() => Log.append(Log.truncate(log, 2000), entriesOf([9], 2001)), /replace one that is applied/)
  })
})

describe("§7: compaction", () => {
  const entries = entriesOf([...repeat(1, 1000), ...repeat(2, 30), ...repeat(5, 1070)])
  const wholeLog = () => Log.append(Log.empty(origin), entries)

  it("at every position the remaining entries are unchanged, and the earlier ones are gone", () => {
    const whole = wholeLog()
    for (let index = 1; index <= entries.length; index++) {
      const log = Log.compact(whole, index)
      const prev = { term: entries[index - 1]?.term ?? 0, index }
      agree(log, entries.slice(index), [index - 1, index, index + 1, 2100, 2101], prev)
    }
  })

  it("at every position, appending and truncating still work as on an array, and older views are unchanged", () => {
    const whole = wholeLog()
    for (const index of [1, 999, 1000, 1001, 1023, 1024, 1025, 1030, 2047, 2048, 2049, 2099, 2100]) {
      const log = Log.compact(whole, index)
      const prev = { term: entries[index - 1]?.term ?? 0, index }
      const more = entriesOf(repeat(7, 1100), 2101)
      const longer = Log.append(log, more)
      agree(longer, [...entries.slice(index), ...more], [index, index + 1, 2100, 2101, 3200, 3201], prev)
      const others = entriesOf([8, 8], index + 1)
      const cut = Log.append(Log.truncate(log, index), others)
      agree(cut, others, [index, index + 1, index + 2, index + 3], prev)
      const twice = Log.compact(longer, 2500)
      agree(twice, more.slice(400), [2499, 2500, 2501, 3200], { term: 7, index: 2500 })
      assert.deepEqual([contents(log), contents(longer).length], [entries.slice(index), 3200 - index])
    }
    assert.deepEqual(contents(whole), entries)
  })

  it("whole chunks are dropped, and the front of the chunk that is cut is cleared", () => {
    const whole = wholeLog()
    const held = (log: Log.Log) =>
      log.chunks.flat().flatMap((entry) => "index" in entry && entry.index > 0 ? entry.index : [])
    for (const index of [1, 1023, 1024, 1025, 2048, 2099]) {
      assert.deepEqual(held(Log.compact(whole, index)), entries.slice(index).map((entry) => entry.index))
    }
    assert.deepEqual(Log.compact(whole, 2100), Log.empty({ term: 5, index: 2100 }))
  })

  it("an index outside of the log, or just before its start, changes nothing", () => {
    const log = Log.compact(wholeLog(), 50)
    for (const index of [0, 49, 50, 2101]) assert.strictEqual(Log.compact(log, index), log)
  })

  it("bytesOf counts the entries of a range that the log holds", () => {
    const log = Log.compact(Log.append(Log.empty(origin), entriesOf(repeat(1, 9))), 4)
    const bytes = (from: number, to: number) => Log.countBytes(log, { from, to })
    assert.deepEqual(
      [bytes(5, 9), bytes(1, 99), bytes(6, 7), bytes(1, 4), bytes(8, 7)],
      [5, 5, 2, 0, 0].map((count) => count * memoryBytes(entry(1, 5)))
    )
  })
})
