import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { lostIndicesMax } from "../../../../src/domain/Numbering.ts"
import type { KeyValue } from "../../../../src/layers/kv/full-path/Operations.ts"
import type { WatchEvent } from "../../../../src/layers/kv/full-path/WatchFrames.ts"
import * as WatchHub from "../../../../src/layers/kv/watches/WatchHub.ts"
import { TestLog, type Write } from "../store/changeLog.ts"
import {
  brief,
  bytes,
  everything,
  follow,
  keyOf,
  open,
  prefix,
  settle,
  single,
  small,
  started
} from "../store/watching.ts"

describe("a watch", () => {
  it.effect("delivers the changes of a key with everything about them", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      log.write(3, [["k", "old"]])
      const { events } = yield* follow(hub, { keys: single("k"), previous: true })
      log.write(5, [["k", "new"], ["other", "x"]])
      log.write(7, [["k", undefined]])
      yield* settle
      const item = (value: string, revision: number, version: number): KeyValue => ({
        key: bytes("k"),
        value: bytes(value),
        createRevision: 3,
        revision,
        version,
        lease: 0
      })
      assert.deepStrictEqual(events, [
        { _tag: "Started", revision: 3, clusterId: "here" },
        {
          _tag: "Changed",
          revision: 5,
          changes: [{ _tag: "Put", item: item("new", 5, 2), previous: item("old", 3, 1) }],
          isLast: true
        },
        {
          _tag: "Changed",
          revision: 7,
          changes: [{ _tag: "Delete", key: bytes("k"), previous: item("new", 5, 2) }],
          isLast: true
        }
      ])
    }))

  it.effect("starts at a revision of the past, or waits for one of the future", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      for (const revision of [2, 4, 6]) log.write(revision, [["k", `${revision}`]])
      const past = yield* follow(hub, { keys: single("k"), from: 4 })
      const future = yield* follow(hub, { keys: single("k"), from: 9 })
      yield* settle
      log.write(8, [["k", "8"]])
      log.write(9, [["k", "9"]])
      yield* settle
      assert.deepStrictEqual(brief(past.events), ["Started 3", "4: +k", "6: +k", "8: +k", "9: +k"])
      assert.deepStrictEqual(brief(future.events), ["Started 8", "9: +k"])
    }))

  it.effect("delivers only puts or only deletes on request", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      const puts = yield* follow(hub, { keys: everything, only: "put" })
      const deletes = yield* follow(hub, { keys: everything, only: "delete" })
      log.write(1, [["a", "x"], ["b", "x"]])
      log.write(2, [["a", undefined], ["b", "y"]])
      yield* settle
      assert.deepStrictEqual(brief(puts.events), ["Started 0", "1: +a +b", "2: +b"])
      assert.deepStrictEqual(brief(deletes.events), ["Started 0", "2: -a"])
    }))

  it.effect("splits a large revision, and says which part is the last", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log, small)
      const { events } = yield* follow(hub, { keys: prefix("k") })
      const keys = Array.from({ length: 12 }, (_, i) => `k${String.fromCharCode(97 + i)}`)
      log.write(1, keys.flatMap((key): ReadonlyArray<Write> => [[key, "x".repeat(50)], [`other ${key}`, ""]]))
      log.write(2, [["k", ""]])
      yield* settle
      const changed = events.flatMap((event) => event._tag === "Changed" ? [event] : [])
      assert.isAbove(changed.length, 4)
      assert.deepStrictEqual(changed.flatMap(({ changes }) => changes.map(keyOf)), [...keys, "k"])
      assert.deepStrictEqual(
        changed.map(({ isLast }) => isLast),
        changed.map((_, i) => i >= changed.length - 2)
      )
    }))

  it.effect("ends with Compacted if history does not reach back to its start", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      for (const revision of [2, 4, 6]) log.write(revision, [["k", ""]])
      log.compact(4)
      const lost = yield* follow(hub, { keys: single("other"), from: 4 })
      const kept = yield* follow(hub, { keys: single("k"), from: 5 })
      yield* settle
      assert.deepStrictEqual(brief(lost.events), ["Compacted 4"])
      assert.isDefined(lost.fiber.pollUnsafe())
      assert.deepStrictEqual(brief(kept.events), ["Started 4", "6: +k"])
      assert.strictEqual(hub.size(), 1)
    }))

  it.effect("ends with Compacted if it continues a watch of another cluster", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      log.write(2, [["k", ""]])
      const foreign = yield* follow(hub, { keys: single("k"), from: 3, clusterId: "another" })
      const own = yield* follow(hub, { keys: single("k"), from: 3, clusterId: "here" })
      yield* settle
      assert.deepStrictEqual(brief(foreign.events), ["Compacted 0"])
      assert.deepStrictEqual(own.events, [started(2)])
    }))

  it.effect("ends with Compacted if it starts among the revisions that a restored cluster skipped", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      log.write(10, [["k", ""]])
      const before = yield* follow(hub, { keys: single("k"), from: 50 })
      const resumed = yield* follow(hub, { keys: single("k"), from: 11 })
      log.write(10 + lostIndicesMax, [["other", ""]])
      log.write(20 + lostIndicesMax, [["k", ""]])
      yield* settle
      const after = yield* follow(hub, { keys: single("k"), from: 50 })
      yield* settle
      assert.deepStrictEqual(brief(before.events), ["Started 49", "Compacted 0"])
      assert.deepStrictEqual(brief(after.events), ["Compacted 0"])
      assert.deepStrictEqual(brief(resumed.events), ["Started 10", `${20 + lostIndicesMax}: +k`])
    }))

  it.effect("ends with Compacted if it starts at a revision that only an earlier cluster can have reached", () =>
    Effect.gen(function*() {
      const timeline = { id: "b", clusterId: "here", previousRevision: 0, timeMs: 0 }
      const statesOf = Effect.fnUntraced(function*(begunAt: number, latest: number) {
        const log = new TestLog()
        const hub = WatchHub.make(log)
        if (latest > 0) log.write(latest, [["k", ""]])
        const begun = { ...timeline, revision: begunAt }
        const from = 10_000 + lostIndicesMax / 4
        const plain = yield* follow(hub, { keys: single("k"), from }, "here", begun)
        const ofCluster = yield* follow(hub, { keys: single("k"), from, clusterId: "here" }, "here", begun)
        const lagging = yield* follow(hub, { keys: single("k"), from: 10_100 }, "here", begun)
        const own = yield* follow(hub, { keys: single("k"), from, clusterId: "b" }, "here", begun)
        yield* settle
        return [plain, ofCluster, lagging, own].map(({ events }) => events.map(({ _tag }) => _tag).join(" "))
      })
      const expected = ["Compacted", "Compacted", "Started", "Started"]
      assert.deepStrictEqual(yield* statesOf(10_000, 0), expected)
      // An upgraded cluster has lost nothing.
      assert.deepStrictEqual(yield* statesOf(0, 10_000), expected)
      // A new member has not received its first change yet.
      assert.deepStrictEqual(yield* statesOf(0, 0), ["Started", "Started", "Started", "Started"])
    }))

  it.effect("names a timeline that begins later, also if its keys are quiet", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      log.write(2, [["k", ""]])
      const quiet = yield* follow(hub, { keys: single("quiet") })
      const busy = yield* follow(hub, { keys: single("k") })
      yield* settle
      log.begin("b")
      log.write(3, [["k", ""]])
      yield* settle
      const begun: WatchEvent = { _tag: "Started", revision: 2, clusterId: "b" }
      assert.deepStrictEqual(quiet.events, [started(2), begun])
      assert.deepStrictEqual(busy.events.slice(0, 2), [started(2), begun])
      assert.deepStrictEqual(brief(busy.events.slice(2)), ["3: +k"])
    }))

  it.effect("never names the timeline of a backup, although the command that replaces it is not published yet", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      log.begin("backup")
      const timeline = { id: "b", clusterId: "here", revision: 9, previousRevision: 2, timeMs: 0 }
      const { events } = yield* follow(hub, { keys: single("k") }, "here", timeline)
      yield* settle
      log.begin("b")
      yield* settle
      assert.deepStrictEqual(events, [{ _tag: "Started", revision: 0, clusterId: "b" }])
    }))

  it.effect("goes on after the server has installed a snapshot, in the middle of a split revision, too", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log, small)
      const keys = Array.from({ length: 9 }, (_, i) => `k${i}`)
      const slow = yield* open(hub, { keys: prefix("k") })
      const idle = yield* follow(hub, { keys: single("z") })
      yield* slow.read
      const read = yield* Effect.forkChild(slow.read, { startImmediately: true })
      log.write(1, keys.map((key): Write => [key, "x".repeat(60)]))
      yield* settle
      yield* Fiber.join(read)
      assert.deepStrictEqual(brief(slow.events), ["Started 0", "1: +k0 +k1 …"])
      log.restore([[2, [["z", "1"]]], [3, [["k0", "y"]]]], 0)
      const delivered = () => slow.events.flatMap((event) => event._tag === "Changed" ? event.changes.map(keyOf) : [])
      while (delivered().length < 10) yield* Effect.andThen(slow.read, settle)
      assert.deepStrictEqual(delivered(), [...keys, "k0"])
      assert.deepStrictEqual(brief(idle.events), ["Started 0", "2: +z"])
    }))

  it.effect("ends with Compacted if a snapshot does not contain the changes that it missed", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      log.write(1, [["k", ""]])
      const lost = yield* follow(hub, { keys: single("k") })
      const later = yield* follow(hub, { keys: single("k"), from: 6 })
      yield* settle
      log.restore([[3, [["k", ""]]], [5, [["k", ""]]], [7, [["k", ""]]]], 4)
      yield* settle
      assert.deepStrictEqual(brief(lost.events), ["Started 1", "Compacted 4"])
      assert.deepStrictEqual(brief(later.events), ["Started 5", "7: +k"])
    }))
})

describe("a slow reader", () => {
  it.effect("reads from history, delays no other, and finally gets Compacted", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log, small)
      const slow = yield* open(hub, { keys: prefix("k") })
      const stuck = yield* open(hub, { keys: prefix("k") })
      const quick = yield* follow(hub, { keys: prefix("k") })
      yield* slow.read
      yield* stuck.read
      const expected = Array.from({ length: 40 }, (_, i) => `${i + 1}: +k`)
      for (let revision = 1; revision <= 40; revision++) log.write(revision, [["k", "x".repeat(30)], ["other", ""]])
      yield* settle
      assert.deepStrictEqual(brief(quick.events), ["Started 0", ...expected])
      while (slow.events.length < 41) yield* slow.read
      assert.deepStrictEqual(brief(slow.events), ["Started 0", ...expected])
      log.compact(20)
      yield* stuck.read
      assert.deepStrictEqual(brief(stuck.events), ["Started 0", "Compacted 20"])
    }))
})

describe("an idle watch", () => {
  it.effect("gets several notifications while history moves on by its length, and can resume there", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      const idle = yield* follow(hub, { keys: single("idle") })
      let known = 0
      for (let revision = 1; revision <= 3000; revision++) {
        log.write(revision, [["busy", `${revision}`]])
        if (revision > 300 && revision % 10 === 0) log.compact(revision - 300)
        if (revision % 10 !== 0) continue
        yield* Effect.repeat(Effect.yieldNow, { times: 4 })
        const last = idle.events[idle.events.length - 1]
        known = last?._tag === "Progress" ? last.revision : known
        assert.isAtLeast(known, log.compactedRevision)
      }
      assert.isAbove(idle.events.length, 25)
      assert.isBelow(idle.events.length, 50)
    }))

  it.effect("learns the latest revision when everything is compacted", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      const idle = yield* follow(hub, { keys: single("idle") })
      log.write(5, [["busy", ""]])
      log.compact(5)
      yield* settle
      assert.deepStrictEqual(brief(idle.events), ["Started 0", "Progress 5"])
    }))
})
