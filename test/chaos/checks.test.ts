/**
 * Tests of the checks at the end of a chaos run: each finds a planted violation.
 */
import { assert, describe, it } from "@effect/vitest"
import { command, type Entry, noop } from "../../src/domain/Entry.ts"
import type { Recorded } from "../../src/testing/history/History.ts"
import { Receipts } from "./Bursts.ts"
import * as Checks from "./Checks.ts"
import { sawCounter } from "./Counters.ts"
import * as Lists from "./Lists.ts"
import * as Logs from "./Logs.ts"
import { Recording, type StaleRead } from "./Recording.ts"
import * as Values from "./Values.ts"
import * as Votes from "./Votes.ts"
import { Watch } from "./Watch.ts"

const put = (value: string, revision: number, call: number): Recorded => ({
  client: 1,
  op: "put",
  key: "a",
  value,
  expected: null,
  ok: true,
  output: { _tag: "Written", revision },
  call,
  return: call + 5
})

const found = (value: string, revision: number, version: number, call: number): Recorded => ({
  client: 2,
  op: "get",
  key: "a",
  value: null,
  expected: null,
  ok: true,
  output: { _tag: "Found", value, revision, version },
  call,
  return: call + 5
})

describe("the check of the history", () => {
  const history = [put("x", 3, 0), put("y", 4, 10), found("y", 4, 2, 20)]

  it("accepts a linearizable history", () => assert.deepStrictEqual(Checks.linearizable(history), []))

  it("reports a lost acknowledged write", () => {
    const [finding] = Checks.linearizable([put("x", 3, 0), put("y", 4, 10), found("x", 3, 1, 20)])
    assert.match(finding ?? "", /^Linearizability \(key a\)/)
  })

  it("reports a stale read", () => {
    const [finding] = Checks.linearizable([...history, found("x", 3, 1, 30)])
    assert.match(finding ?? "", /^Linearizability \(key a\)/)
  })
})

describe("counters", () => {
  const values = (value: number) => new Map([["c", value]])

  it("are exact if every increment was answered", () => {
    const counted = new Map([["c", { acknowledged: 5, unknown: 0, highest: 5 }]])
    assert.deepStrictEqual(Checks.counters(counted, values(5)), [])
    for (const wrong of [4, 6]) assert.match(Checks.counters(counted, values(wrong))[0] ?? "", /^Counters: c is/)
    assert.match(Checks.counters(counted, new Map())[0] ?? "", /^Counters: c is 0/)
  })

  it("may be higher only by the increments with an unknown outcome", () => {
    const counted = new Map([["c", { acknowledged: 5, unknown: 2, highest: 5 }]])
    for (const right of [5, 6, 7]) assert.deepStrictEqual(Checks.counters(counted, values(right)), [])
    for (const wrong of [4, 8]) assert.lengthOf(Checks.counters(counted, values(wrong)), 1)
  })
})

describe("reads of a counter", () => {
  it("return at least the highest value seen before they began", () => {
    const recording = new Recording()
    const counted = { acknowledged: 0, unknown: 0, highest: 7 }
    sawCounter({ recording }, "c", counted, { floor: 7, value: 9 })
    assert.strictEqual(counted.highest, 9)
    sawCounter({ recording }, "c", counted, { floor: 7, value: 7 })
    assert.deepStrictEqual(recording.violations, [])
    sawCounter({ recording }, "c", counted, { floor: 9, value: 8 })
    assert.deepStrictEqual(recording.violations, ["Counters: a read of c gave 8 when 9 had been seen"])
  })
})

describe("lists", () => {
  const recorded = new Map([["l", { acknowledged: ["1.1", "1.2"], unknown: new Set(["2.1"]) }]])
  const check = (value: string) => Checks.lists(recorded, new Map([["l", value]]))

  it("contain each acknowledged item once, and no item that nobody appended", () => {
    assert.deepStrictEqual(check("1.1 1.2"), [])
    assert.deepStrictEqual(check("1.1 2.1 1.2"), [])
    assert.deepStrictEqual(check("1.1"), ["Lists: l: 1.2 was acknowledged and is not there"])
    assert.deepStrictEqual(check("1.1 1.2 1.1"), ["Lists: l: 1.1 is there twice"])
    assert.deepStrictEqual(check("1.1 1.2 3.1"), ["Lists: l: 3.1 is there, and nobody appended it"])
  })
})

describe("listings by prefix", () => {
  const inserted = new Map([["p/0", { value: "v0", revision: 4 }], ["p/1", { value: "v1", revision: 0 }]])
  const item = (key: string, value: string) => ({ key, value: Buffer.from(value).toString("base64"), revision: 4 })
  const check = (items: ReadonlyArray<ReturnType<typeof item>>, revision = 9) =>
    Lists.wrongIn({ items, revision, more: false }, inserted)

  it("contain all acknowledged keys, perhaps unknown ones, and no others", () => {
    assert.deepStrictEqual(check([item("p/0", "v0")]), [])
    assert.deepStrictEqual(check([item("p/0", "v0"), item("p/1", "v1")]), [])
    assert.match(check([])[0] ?? "", /lacks p\/0/)
    assert.match(check([item("p/0", "other")])[0] ?? "", /another value/)
    assert.match(check([item("p/0", "v0"), item("p/2", "v2")])[0] ?? "", /nobody wrote/)
    assert.match(check([item("p/1", "v1"), item("p/0", "v0")])[0] ?? "", /not in order/)
    assert.match(check([item("p/0", "v0")], 3)[0] ?? "", /is of revision 3/)
  })
})

describe("stale reads", () => {
  const history = [put("x", 3, 0), put("y", 6, 10)]
  const read = (fields: Partial<StaleRead>): StaleRead => ({
    key: "a",
    server: "n1",
    incarnation: 1,
    minIndex: 0,
    appliedIndex: 5,
    revision: 3,
    value: "x",
    ...fields
  })
  const check = (fields: Partial<StaleRead>) => Checks.stale([read(fields)], history)

  it("may be old, but are correct for the index that they name", () => {
    assert.deepStrictEqual(check({}), [])
    assert.deepStrictEqual(check({ appliedIndex: 2, revision: 0, value: null }), [])
    assert.match(check({ appliedIndex: 6 })[0] ?? "", /but it was written at 6/)
    assert.match(check({ revision: 0, value: null })[0] ?? "", /but it was written at 3/)
    assert.match(check({ value: "z" })[0] ?? "", /another value/)
    assert.match(check({ revision: 6, value: "y" })[0] ?? "", /which is later/)
    assert.match(check({ minIndex: 6 })[0] ?? "", /when asked for index 6/)
  })

  it("may return a value whose write has an unknown outcome, but none that nobody wrote", () => {
    const open: Recorded = { ...put("o", 4, 6), ok: null, output: null, return: null }
    const refused: Recorded = { ...open, value: "r", ok: false, return: 9 }
    const at4 = (value: string | null) => Checks.stale([read({ revision: 4, value })], [...history, open, refused])
    assert.deepStrictEqual(at4("o"), [])
    for (const value of ["r", "nobody's", null]) assert.match(at4(value)[0] ?? "", /nobody wrote there/)
  })
})

describe("a long value", () => {
  it("differs in its short form from a shorter, longer or changed one", () => {
    const sent = Values.long("1-2~2000")
    assert.strictEqual(sent.length, 2008)
    assert.strictEqual(Values.short(sent), "1-2~2000")
    assert.strictEqual(Values.short("1-2"), "1-2")
    for (const other of [sent.slice(0, -1), `${sent}x`, `${sent}y`]) {
      assert.notStrictEqual(Values.short(other), "1-2~2000")
    }
  })
})

describe("a missing list", () => {
  const record = (recording: Recording, key: string, output: Recorded["output"]) =>
    recording.record("get", 1, { op: "get", key, value: null, expected: null }, async () => {
      if (output === null) throw new Error("no output")
      return { _tag: "Done", output }
    })

  it("is recorded with a revision that contradicts no other answer, so that its loss is found", async () => {
    const recording = new Recording()
    await recording.record("put", 1, { op: "put", key: "a", value: "x", expected: 0 }, async () => ({
      _tag: "Done",
      output: { _tag: "Written", revision: 7 }
    }))
    assert.strictEqual(recording.highestRevision, 7)
    const missing = { _tag: "Missing", revision: recording.highestRevision } as const
    await record(recording, "b", missing)
    assert.deepStrictEqual(Checks.linearizable(recording.history), [])
    await record(recording, "a", missing)
    assert.match(Checks.linearizable(recording.history)[0] ?? "", /^Linearizability \(key a\)/)
  })
})

describe("agreement", () => {
  const held = (digest: string, appliedIndex = 9) => ({ appliedIndex, keys: 1, digest })

  it("requires equal content and an equal applied index", () => {
    assert.deepStrictEqual(Checks.agreement(new Map([["n1", held("a")], ["n2", held("a")]])), [])
    assert.lengthOf(Checks.agreement(new Map([["n1", held("a")], ["n2", held("b")]])), 1)
    assert.lengthOf(Checks.agreement(new Map([["n1", held("a")], ["n2", held("a", 8)]])), 1)
    assert.lengthOf(Checks.agreement(new Map()), 1)
  })
})

describe("Log Matching", () => {
  const entry = (index: number, term: number, text = `${index}`): Entry => ({
    index,
    term,
    payload: text === "" ? noop : command(new TextEncoder().encode(text))
  })
  const log = (id: string, entries: ReadonlyArray<Entry>, appliedIndex = 3, index = 0): Logs.ServerLog => ({
    id,
    appliedIndex,
    prev: { index, term: 0 },
    entries
  })
  const whole = [entry(1, 1), entry(2, 1), entry(3, 2)]

  it("holds between equal logs, and between a log and its compacted copy", () => {
    assert.deepStrictEqual(Logs.matching([log("n1", whole), log("n2", whole), log("n3", whole.slice(1), 3, 1)]), [])
  })

  it("reports a different payload, a different term, and a log without an applied entry", () => {
    const changed = [entry(1, 1), entry(2, 1, "other"), entry(3, 2)]
    assert.match(Logs.matching([log("n1", whole), log("n2", changed)])[0] ?? "", /at index 2 n1 has one of term 1/)
    assert.lengthOf(Logs.matching([log("n1", whole), log("n2", [entry(1, 1), entry(2, 1), entry(3, 3)])]), 1)
    assert.match(Logs.matching([log("n1", whole), log("n2", whole.slice(0, 2))])[0] ?? "", /n1 ends at 3, n2 at 2/)
  })

  it("allows logs to differ only after the last applied entry", () => {
    const diverged = [entry(1, 1), entry(2, 1), entry(3, 1, "never committed")]
    assert.deepStrictEqual(
      Logs.matching([log("n1", whole, 2), log("n2", diverged, 0), log("n3", whole.slice(0, 2), 2)]),
      []
    )
    const wrong = [entry(1, 1, "other"), entry(2, 1), entry(3, 1, "never committed")]
    assert.match(Logs.matching([log("n1", whole, 2), log("n2", wrong, 0)])[0] ?? "", /at index 1/)
  })
})

describe("votes on disk", () => {
  it("never change within a term", () => {
    const none = { term: 3, votedFor: undefined }
    const one = { term: 3, votedFor: "n1" }
    const two = {
      term: 3,
      votedFor: "n2"
    }
    assert.deepStrictEqual(Votes.kept("n3", [none, one, one, { term: 4, votedFor: "n2" }]), [])
    assert.match(Votes.kept("n3", [none, one, two])[0] ?? "", /voted for n1 in term 3, and then for n2/)
    assert.match(Votes.kept("n3", [one, none])[0] ?? "", /then for nobody/)
    assert.match(Votes.kept("n3", [{ term: 4, votedFor: "n1" }, one])[0] ?? "", /went back from term 4/)
  })
})

describe("the watch", () => {
  const timeline = { note: () => {} }

  it("reports two leaders in one term", () => {
    const recording = new Recording()
    const watch = new Watch(recording, timeline)
    watch.sawLeader("n1", 3)
    watch.sawLeader("n1", 3)
    watch.sawLeader("n2", 4)
    assert.deepStrictEqual(recording.violations, [])
    watch.sawLeader("n2", 3)
    assert.deepStrictEqual(recording.violations, ["Election Safety: both n1 and n2 have led in term 3"])
  })

  const source = (gotDiskError: boolean) => ({ id: "n1", gotDiskError: () => gotDiskError })
  const ended = (gotDiskError: boolean, code: number, said: string) => ({
    ...source(gotDiskError),
    incarnation: 2,
    code,
    signal: null,
    isWanted: false,
    said: [said]
  })
  const line = (level: string, message: string) => ({ level, message, annotations: {} })

  it("reports an unexpected exit, unless a disk fault caused it and the output says so", () => {
    const recording = new Recording()
    const watch = new Watch(recording, timeline)
    watch.onEnd(ended(true, 1, "titan: could not write: EIO"))
    watch.onEnd({ ...ended(false, 0, ""), isWanted: true })
    assert.deepStrictEqual(recording.violations, [])
    watch.onEnd(ended(false, 1, "titan: could not write: EIO"))
    watch.onEnd(ended(true, 1, "TypeError"))
    watch.onEnd(ended(true, 0, ""))
    watch.onEnd(ended(true, 1, "ENOSPC, and later a TypeError"))
    watch.onEnd(ended(true, 1, "StorageError: checksum mismatch"))
    assert.lengthOf(recording.violations, 5)
  })

  it("excuses the exit of a refused server only while it returns with a new disk", () => {
    const recording = new Recording()
    const watch = new Watch(recording, timeline)
    const refused = ended(false, 1, "titan: n2 knows n1 with another disk")
    const program = ended(
      false,
      1,
      "n2 belongs to an existing cluster, which has other peers. n1 takes no part: add it"
    )
    watch.onEnd({ ...refused, mayBeRefused: true })
    watch.onEnd({ ...program, mayBeRefused: true })
    assert.deepStrictEqual(recording.violations, [])
    watch.onEnd(refused)
    watch.onEnd(program)
    watch.onEnd({ ...ended(false, 1, "titan: n1 has forgotten entries"), mayBeRefused: true })
    assert.lengthOf(recording.violations, 3)
  })

  it("reports a new disk that gets a snapshot from before its removal", () => {
    const recording = new Recording()
    const watch = new Watch(recording, timeline)
    const receive = (index: number, removedAfter?: number) => {
      const received = { ...line("INFO", "received a snapshot"), annotations: { index } }
      watch.onLine({ ...source(false), removedAfter }, received, "")
    }
    receive(5)
    receive(8, 7)
    receive(7, 7)
    assert.deepStrictEqual(recording.violations, [
      "Returns: the new disk of n1 got the snapshot at 7, which lacks its removal"
    ])
  })

  it("reports errors about a full disk only if no disk fault was injected", () => {
    const recording = new Recording()
    const watch = new Watch(recording, timeline)
    const texts = [
      "the disk is full: this server takes no writes from clients, and stores nothing more once the present file of the log is full",
      "no room for a snapshot, so the log keeps growing: free some disk space"
    ]
    const say = (gotDiskError: boolean) => {
      for (const text of texts) watch.onLine(source(gotDiskError), line("ERROR", text), text)
    }
    say(true)
    assert.deepStrictEqual(recording.violations, [])
    say(false)
    assert.lengthOf(recording.violations, texts.length)
  })

  it("reports a log line that shows a defect", () => {
    const recording = new Recording()
    const watch = new Watch(recording, timeline)
    watch.onLine(source(false), line("INFO", "follows a leader"), "follows a leader")
    watch.onLine(source(true), line("ERROR", "the node has stopped"), "the node has stopped")
    assert.deepStrictEqual(recording.violations, [])
    watch.onLine(source(false), line("ERROR", "the node has stopped"), "the node has stopped")
    watch.onLine(source(false), line("TEXT", ""), "Uncaught TypeError: x is undefined")
    watch.onLine(source(false), line("ERROR", ""), "a connection has ended with a defect")
    watch.onLine(source(true), line("ERROR", ""), "the node has stopped: TypeError")
    assert.lengthOf(recording.violations, 4)
  })
})

describe("the receipts of bursts", () => {
  const first = { count: 1, index: 10, previous: 0 }
  const right = { count: 2, index: 11, previous: 1 }
  const findingsOf = (second: typeof right, floor = 0, totals = { count: 2, repeats: 0 }) => {
    const recording = new Recording()
    const receipts = new Receipts(recording)
    receipts.acknowledged({ caller: 1, number: 1 }, first, 0)
    receipts.acknowledged({ caller: 1, number: 3 }, second, floor)
    receipts.ended(totals)
    return recording.violations.join()
  }

  it("show a call that is stale, shares its index, was refused, or is applied twice or not at all", () => {
    assert.strictEqual(findingsOf(right), "")
    assert.match(findingsOf(right, 2), /comes before/)
    assert.match(findingsOf({ ...right, count: 1 }), /count of another call/)
    assert.match(findingsOf({ ...right, index: 10 }), /index that does not rise/)
    assert.match(findingsOf({ ...right, previous: 2 }), /follows neither/)
    for (const [count, repeats] of [[1, 0], [3, 0], [2, 1]] as const) {
      assert.match(findingsOf(right, 0, { count, repeats }), /calls were applied/)
    }
  })
})
