import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { lostIndicesMax } from "../../../../src/domain/Numbering.ts"
import type { KeyChange } from "../../../../src/layers/kv/store/ChangeLog.ts"
import * as StoredValue from "../../../../src/layers/kv/store/StoredValue.ts"
import type { WatchRequest } from "../../../../src/layers/kv/v2/Messages.ts"
import type { KeyValue } from "../../../../src/layers/kv/v2/Operations.ts"
import type { Change, WatchEvent } from "../../../../src/layers/kv/v2/WatchFrames.ts"
import * as WatchHub from "../../../../src/layers/kv/watches/WatchHub.ts"
import { randomBelow } from "../../../domain/Given.ts"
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
  started,
  text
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

/** Returns the event that a watch must report for a change, or `undefined` for none. */
const expectedOf = (change: KeyChange, request: WatchRequest): string | undefined => {
  const from = text(request.keys.from)
  const to = request.keys.to === undefined ? `${from}\0` : text(request.keys.to) || "\u0100"
  const kind = change.current === undefined ? "delete" : "put"
  if (change.key < from || change.key >= to || (request.only ?? kind) !== kind) return undefined
  const previous = request.previous === true && change.previous !== undefined
    ? StoredValue.revision(change.previous)
    : 0
  return `${change.revision} ${kind} ${change.key} ${previous}`
}

const describeChange = (change: Change, revision: number): string =>
  `${revision} ${change._tag.toLowerCase()} ${keyOf(change)} ${change.previous?.revision ?? 0}`

describe("many watches", () => {
  const draw = (seed: number) =>
    Effect.gen(function*() {
      const below = randomBelow(seed)
      const log = new TestLog()
      const hub = WatchHub.make(log, { ...small, steps: 1 + below(40), runs: () => 2 + below(4) })
      const key = () => Array.from({ length: 1 + below(3) }, () => "abc"[below(3)]).join("")
      const keys = () => {
        const [from, to] = [key(), key()].toSorted()
        return [single(key()), prefix(key()), everything, { from: bytes(from ?? ""), to: bytes(`${to}b`) }][below(4)] ??
          everything
      }
      const writes = () =>
        Array.from(
          { length: below(8) === 0 ? 30 : below(4) },
          (): Write => [key(), below(3) === 0 ? undefined : "x".repeat(below(90))]
        )
      const watches: Array<
        { readonly request: WatchRequest; readonly events: Array<WatchEvent>; readonly from: number }
      > = []
      const scope = yield* Scope.make()
      const watch = Effect.fnUntraced(function*() {
        const from = below(2) === 0 ? undefined : Math.max(1, log.revision + 5 - below(60))
        const request: WatchRequest = {
          keys: keys(),
          ...(from === undefined ? {} : { from }),
          ...(below(2) === 0 ? { previous: true } : {}),
          ...([{}, {}, { only: "put" }, { only: "delete" }] as const)[below(4)]
        }
        const { events, read } = yield* open(hub, request)
        watches.push({ request, events, from: from ?? log.revision + 1 })
        const pause = below(4) === 0 ? 15 : below(4)
        const reading = Effect.andThen(Effect.repeat(Effect.yieldNow, { times: pause }), read)
        yield* Effect.forkIn(Effect.exit(Effect.forever(reading)), scope, { startImmediately: true })
      })
      for (let step = 0; step < 150; step++) {
        const next = () => log.revision + 1 + below(3)
        const choice = below(20)
        if (choice < 2) yield* watch()
        else if (choice === 2) log.compact(Math.max(log.compactedRevision, log.revision - below(40)))
        else if (choice === 3) {
          const first = next()
          log.restore([[first, writes()], [first + 2, writes()]], log.revision - below(60))
        } else log.write(next(), writes())
        yield* Effect.repeat(Effect.yieldNow, { times: below(4) })
      }
      yield* Effect.repeat(Effect.yieldNow, { times: 800 })
      yield* Scope.close(scope, Exit.void)
      return { log, watches }
    })

  it.effect("each gets exactly the changes that it wants, or learns that they are compacted", () =>
    Effect.gen(function*() {
      let [complete, compacted, split] = [0, 0, 0]
      for (let seed = 1; seed <= 30; seed++) {
        const { log, watches } = yield* draw(seed)
        for (const { events, from, request } of watches) {
          const changed = events.flatMap((event) => event._tag === "Changed" ? [event] : [])
          const got = changed.flatMap(({ changes, revision }) =>
            changes.map((change) => describeChange(change, revision))
          )
          const wanted = log.all.flatMap((change) => change.revision < from ? [] : expectedOf(change, request) ?? [])
          const last = events[events.length - 1]
          const isCompacted = last?._tag === "Compacted"
          assert.deepStrictEqual(got, isCompacted ? wanted.slice(0, got.length) : wanted, `seed ${seed}`)
          // A part is the last one of its revision if and only if another revision follows.
          for (const [i, { isLast, revision }] of changed.entries()) {
            const next = changed[i + 1]
            if (next !== undefined || !isCompacted) {
              assert.strictEqual(isLast, next?.revision !== revision, `seed ${seed}`)
            }
            split += isLast ? 0 : 1
          }
          let known = from - 1
          for (const event of events) {
            if (event._tag === "Changed" || event._tag === "Compacted") {
              assert.isAbove(event.revision, known, `seed ${seed}`)
            }
            if (event._tag === "Progress" || (event._tag === "Changed" && event.isLast)) known = event.revision
          }
          if (isCompacted) compacted++
          else complete++
        }
      }
      assert.isAbove(complete, 100)
      assert.isAbove(compacted, 30)
      assert.isAbove(split, 100)
    }))
})
