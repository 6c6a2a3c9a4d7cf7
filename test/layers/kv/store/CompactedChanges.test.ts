import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as WatchHub from "../../../../src/layers/kv/watches/WatchHub.ts"
import { TestLog } from "./changeLog.ts"
import { make, put } from "./coordinated.ts"
import { brief, follow, open, prefix, settle, single, small } from "./watching.ts"

describe("a compaction up to the latest revision", () => {
  const historyBytesMax = 20_000

  it.effect("does not end watches whose readers are only a moment late", () =>
    Effect.gen(function*() {
      const { execute, local, run } = make({ historyBytesMax })
      const hub = WatchHub.make(local.changes, small)
      const busy = yield* follow(hub, { keys: prefix("k") })
      const idle = yield* follow(hub, { keys: single("idle") })
      const late = yield* open(hub, { keys: single("k") })
      yield* late.read
      for (let revision = 1; revision <= 40; revision++) {
        yield* run(put("k", "x"))
        if (revision % 10 === 0) yield* execute({ _tag: "Compact", revision: local.changes.revision })
      }
      yield* settle
      const revisions = busy.events.flatMap((event) => event._tag === "Changed" ? event.revision : [])
      assert.deepStrictEqual(revisions, Array.from({ length: 40 }, (_, i) => i + 1 + Math.floor(i / 10)))
      assert.deepStrictEqual(brief(idle.events), ["Started 0", "Progress 43"])
      while (late.events.length < 41) yield* late.read
      assert.strictEqual(late.events.at(-1)?.revision, 43)
    }))

  it.effect("does not end watches that have just gone on after a restore", () =>
    Effect.gen(function*() {
      const server = make({ historyBytesMax })
      const other = make({ historyBytesMax })
      const hub = WatchHub.make(server.local.changes, small)
      const watches = yield* Effect.forEach(["a", "b", "c", "d"], (key) => follow(hub, { keys: single(key) }))
      yield* settle
      for (const key of ["a", "b", "c", "d"]) yield* other.run(put(key, ""))
      yield* server.local.restore(yield* other.local.snapshot)
      // More commands follow before the watches have found their new positions.
      server.skipTo(5)
      yield* server.run(put("e", ""))
      yield* server.execute({ _tag: "Compact", revision: 5 })
      yield* settle
      assert.deepStrictEqual(watches.map(({ events }) => brief(events)[1]), ["1: +a", "2: +b", "3: +c", "4: +d"])
    }))

  it.effect("finally ends the watch of a reader that has stopped, and refuses watches of the past", () =>
    Effect.gen(function*() {
      const { execute, local, run } = make({ historyBytesMax })
      const hub = WatchHub.make(local.changes, small)
      const stuck = yield* open(hub, { keys: single("k") })
      yield* stuck.read
      yield* run(put("k", "x".repeat(15_000)))
      yield* run(put("k", "x"))
      yield* execute({ _tag: "Compact", revision: 2 })
      const past = yield* follow(hub, { keys: single("k"), from: 2 })
      for (let i = 0; i < 300; i++) yield* run(put("other", ""))
      yield* settle
      yield* stuck.read
      assert.deepStrictEqual(brief(past.events), ["Compacted 2"])
      assert.deepStrictEqual(brief(stuck.events), ["Started 0", "Compacted 2"])
    }))
})

describe("more than 64 small compactions", () => {
  it.effect("leave the changes of the last 64 to open watches, and end the watches that need others", () =>
    Effect.gen(function*() {
      const { execute, local, run } = make({ historyBytesMax: 20_000 })
      const hub = WatchHub.make(local.changes, small)
      // The store keeps compacted changes only while a watch is open.
      yield* follow(hub, { keys: single("idle") })
      yield* settle
      const watches = []
      const revisions: Array<number> = []
      // Together, they delete much more than the limit of the history.
      for (let left = 500; left > 0; left--) {
        if (left === 65 || left === 64) {
          const watch = yield* open(hub, { keys: single("k") })
          yield* watch.read
          watches.push(watch)
        }
        yield* run(put("k", "x"))
        revisions.push(local.changes.revision)
        yield* settle
        yield* execute({ _tag: "Compact", revision: local.changes.revision })
      }
      const [tooLate = assert.fail("no watch"), late = assert.fail("no watch")] = watches
      yield* tooLate.read
      assert.deepStrictEqual(brief(tooLate.events.slice(1)), [`Compacted ${revisions.at(-1)}`])
      while (late.events.at(-1)?.revision !== revisions.at(-1)) yield* late.read
      assert.deepStrictEqual(brief(late.events.slice(1)), revisions.slice(-64).map((revision) => `${revision}: +k`))

      // The dropped changes have left room for a large one.
      yield* run(put("k", "x".repeat(15_000)))
      yield* run(put("k", "x"))
      const { revision } = local.changes
      yield* execute({ _tag: "Compact", revision })
      while (late.events.at(-1)?.revision !== revision) yield* late.read
      assert.deepStrictEqual(brief(late.events.slice(65)), [`${revision - 1}: +k`, `${revision}: +k`])
    }))
})

describe("two restores in a row", () => {
  it.effect("do not end an idle watch whose server had seen all that they have compacted", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log, small)
      const idle = yield* follow(hub, { keys: single("idle") })
      yield* settle
      for (let revision = 1; revision <= 5; revision++) log.write(revision, [["busy", ""]])
      yield* settle
      log.restore([[6, [["busy", ""]]]], 4)
      log.restore([[7, [["idle", ""]]]], 5)
      yield* settle
      assert.deepStrictEqual(brief(idle.events), ["Started 0", "7: +idle"])
    }))
})
