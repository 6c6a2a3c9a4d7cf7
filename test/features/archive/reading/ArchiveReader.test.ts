import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveCheck from "../../../../src/features/archive/reading/ArchiveCheck.ts"
import * as ArchiveReader from "../../../../src/features/archive/reading/ArchiveReader.ts"
import { entryAt, flipped, snapshotAt, writer } from "../archivedObjects.ts"

/** Returns the state of the base and the last index, after it has checked all entries between. */
const consume = Effect.fnUntraced(function*({ content, log, snapshot }: ArchiveReader.Opened) {
  const state = Buffer.concat(yield* Stream.runCollect(content)).toString()
  const entries = (yield* Stream.runCollect(log.entries)).flat()
  const { index } = snapshot.last
  const expected = Array.from({ length: log.last.index - index }, (_, i) => index + 1 + i)
  assert.deepStrictEqual(entries.map((entry) => entry.index), expected)
  assert.strictEqual(log.last.term, entryAt(log.last.index).term)
  return `${state} to ${log.last.index}`
})

const restore = (archive: Archive["Service"], moment: ArchiveReader.Moment = {}) =>
  ArchiveReader.read(archive, moment, consume)

const refusal = (archive: Archive["Service"], moment: ArchiveReader.Moment = {}) =>
  Effect.map(Effect.flip(restore(archive, moment)), ({ message, reason }) => `${reason}: ${message}`)

const make = () => {
  const memory = ArchiveMemory.make()
  const gets: Array<string> = []
  const get = (name: string) =>
    Stream.suspend(() => {
      gets.push(name)
      return memory.get(name)
    })
  const damage = (name: string): void => void memory.objects.set(name, flipped(memory.objects.get(name)))
  return { archive: { ...memory, get }, gets, damage, ...writer(memory) }
}

/** Bases at 5 and 10, and logs from 6 to 14. Each entry has its index as its time, in seconds. */
const whole = Effect.gen(function*() {
  const made = make()
  const bases = [yield* made.base(5, 5000), yield* made.base(10, 10_500)] as const
  const logs = [
    yield* made.log(6, [6000, 7000, 8000]),
    yield* made.log(9, [9000, 10_000, 11_000]),
    yield* made.log(12, [12_000, 13_000, 14_000])
  ] as const
  return { ...made, bases, logs }
})

describe("ArchiveReader", () => {
  it.effect("restores every revision and time from the newest base at or before it", () =>
    Effect.gen(function*() {
      const { archive } = yield* whole
      assert.strictEqual(yield* restore(archive), "state 10 to 14")
      for (let index = 5; index <= 14; index++) {
        const expected = `state ${index < 10 ? 5 : 10} to ${index}`
        assert.strictEqual(yield* restore(archive, { index }), expected)
        assert.strictEqual(yield* restore(archive, { timeMs: 1000 * index }), expected)
        if (index < 14) assert.strictEqual(yield* restore(archive, { timeMs: 1000 * index + 999 }), expected)
      }
      assert.include(yield* ArchiveReader.open(archive, { timeMs: 12_700 }), { history: "h", timeMs: 12_000 })
    }))

  it.effect("reads no log whose name decides the time", () =>
    Effect.gen(function*() {
      const { archive, gets, logs } = yield* whole
      yield* ArchiveReader.open(archive, { timeMs: 13_500 })
      assert.deepStrictEqual([...new Set(gets.filter((name) => name.endsWith(".log")))], [logs[2]])
    }))

  it.effect("lists what is possible for a moment before, between and after the periods", () =>
    Effect.gen(function*() {
      const { archive, base, log } = yield* whole
      yield* log(18, [18_000])
      yield* base(20, 20_250)
      const periods = ". You can restore these periods:\n" +
        "  1970-01-01T00:00:05Z to 1970-01-01T00:00:14Z (revisions 5 to 14)\n" +
        "  1970-01-01T00:00:20.250Z to 1970-01-01T00:00:20.250Z (revisions 20 to 20)"
      const cases = [
        [{ timeMs: 4999 }, "the archive begins later"],
        [{ index: 4 }, "the archive begins later"],
        [{ timeMs: 14_001 }, "the archive has a gap there"],
        [{ index: 18 }, "the archive has a gap there"],
        [{ timeMs: 20_251 }, "nothing later is archived. Leave out --at to restore all archived writes"],
        [{ index: 21 }, "nothing later is archived. Leave out --at-revision to restore all archived writes"]
      ] as const
      for (const [moment, why] of cases) {
        assert.match(yield* refusal(archive, moment), /^NotRestorable: memory\/h can't restore /)
        assert.include(yield* refusal(archive, moment), why + periods)
      }
      assert.strictEqual(yield* restore(archive), "state 20 to 20")
      assert.strictEqual(yield* restore(archive, { timeMs: 20_250 }), "state 20 to 20")
    }))

  it.effect("refuses the end behind a gap, and names the last revision before it", () =>
    Effect.gen(function*() {
      const { archive, log } = yield* whole
      yield* log(16, [16_000])
      assert.match(
        yield* refusal(archive),
        /^NotRestorable: .* up to revision 16, but lacks revision 15\. .* --at-revision 14$/
      )
    }))

  it.effect("never restores across a damaged log, unless another one has its entries", () =>
    Effect.gen(function*() {
      const { archive, damage, log, logs } = yield* whole
      damage(logs[1])
      assert.match(
        yield* refusal(archive),
        /^Damaged: .* no intact copy of revision 11\. .* --at-revision 10\n.*\.log is damaged/
      )
      assert.match(yield* refusal(archive, { timeMs: 9500 }), /^Damaged: .* needs an object that is damaged/)
      assert.strictEqual(yield* restore(archive, { index: 8 }), "state 5 to 8")
      yield* log(11, [11_001])
      damage(yield* log(11, [11_002, 12_002]))
      assert.strictEqual(yield* Effect.flatMap(ArchiveReader.open(archive, {}), consume), "state 10 to 14")
    }))

  it.effect("refuses to restore less if the last log is damaged", () =>
    Effect.gen(function*() {
      const { archive, damage, logs } = yield* whole
      damage(logs[2])
      assert.include(yield* refusal(archive), "--at-revision 11\n")
    }))

  it.effect("uses an older base if the newest is damaged or has the wrong index", () =>
    Effect.gen(function*() {
      const { archive, base, bases, damage } = yield* whole
      yield* base(12, 12_500, snapshotAt(11))
      damage(bases[1])
      assert.strictEqual(yield* restore(archive), "state 5 to 14")
      const failsEarly = ({ content }: ArchiveReader.Opened) =>
        Effect.map(Stream.runHead(content), (head) => assert.match(String(Object(head).value), /^state 5/))
      yield* ArchiveReader.read(archive, {}, failsEarly)
      damage(bases[0])
      assert.include(yield* refusal(archive), "its head has index 11, but its name has index 12")
      assert.match(yield* refusal(archive), /^Damaged: memory\/h can't restore anything.*(\n.* is damaged .*){3}$/)
    }))

  it.effect("takes the earliest time of an entry where logs overlap", () =>
    Effect.gen(function*() {
      const { archive, log } = yield* whole
      yield* log(7, Array.from({ length: 8 }, () => 90_000))
      assert.strictEqual(yield* restore(archive, { timeMs: 13_000 }), "state 10 to 13")
      assert.include(yield* ArchiveReader.open(archive, {}), { timeMs: 14_000 })
      assert.include(yield* refusal(archive, { timeMs: 50_000 }), "to 1970-01-01T00:00:14Z")
    }))

  it.effect("takes the first crossing if clocks differed by 5 s, and names the candidates beyond that", () =>
    Effect.gen(function*() {
      const { archive, log } = yield* whole
      yield* log(15, [20_000, 30_000])
      yield* log(17, [25_000, 40_000])
      yield* log(19, [34_999, 50_000])
      assert.strictEqual(yield* restore(archive, { timeMs: 26_000 }), "state 10 to 15")
      assert.match(yield* refusal(archive, { timeMs: 36_000 }), /^NotRestorable: .* --at-revision with 17 or 19$/)
    }))

  it.effect("goes on if logs are merged while it reads", () =>
    Effect.gen(function*() {
      const { archive, log, logs } = yield* whole
      const opened = yield* ArchiveReader.open(archive, { index: 9 })
      yield* log(6, [6000, 7000, 8000, 9000, 10_000, 11_000])
      for (const name of logs.slice(0, 2)) yield* archive.remove(name)
      assert.strictEqual(yield* consume(opened), "state 5 to 9")
    }))

  it.effect("downloads only a few logs ahead of a slow consumer", () =>
    Effect.gen(function*() {
      const { archive, base, gets, log } = make()
      yield* base(0, 0)
      for (let index = 1; index <= 100; index++) yield* log(index, [index])
      const opened = yield* ArchiveReader.open(archive, {})
      gets.length = 0
      const pull = yield* Stream.toPull(opened.log.entries)
      yield* pull
      for (let turn = 0; turn < 1000; turn++) yield* Effect.yieldNow
      assert.isAbove(gets.length, 4)
      assert.isBelow(gets.length, 25)
    }))

  it.effect("never chooses between histories, even if only one has the moment", () =>
    Effect.gen(function*() {
      const { archive } = yield* whole
      const later = writer(archive, "a")
      yield* later.base(100, 20_000)
      yield* later.log(101, [21_000])
      archive.objects.set("a/origin/-damaged.json", new Uint8Array(3))
      archive.objects.set("a/origin/1.json", Buffer.from(`{"version":1,"clusterId":"c","history":"h","revision":7}`))
      yield* writer(archive, "b").log(200, [30_000])
      for (const moment of [{}, { timeMs: 13_000 }, { timeMs: 20_500 }, { index: 13 }, { index: 50 }]) {
        assert.deepStrictEqual((yield* refusal(archive, moment)).split("\n"), [
          "NotRestorable: memory has the histories of several clusters. Use one of these locations instead:",
          "  memory/h",
          "    origin      cluster c, on n1",
          "    restorable  1970-01-01T00:00:05Z to 1970-01-01T00:00:14Z (revisions 5 to 14)",
          "  memory/a",
          "    origin      cluster c from revision 7 of h, on n1",
          "    restorable  1970-01-01T00:00:20Z to 1970-01-01T00:00:21Z (revisions 100 to 101)",
          "  memory/b",
          "    origin      unknown, because its latest snapshot is missing or unreadable",
          "    restorable  nothing, because there is no intact snapshot"
        ])
      }
    }))

  it.effect("reads the folder of one history, and refuses a location without any", () =>
    Effect.gen(function*() {
      const archive = ArchiveMemory.make()
      archive.objects.set("photos/cat.jpg", new Uint8Array(1))
      assert.include(yield* refusal(archive), "NotRestorable: memory contains no archive")
      yield* writer(archive, "").log(4, [4000])
      assert.include(yield* refusal(archive), "a restore needs a snapshot")
      yield* writer(archive, "").base(3, 3000)
      assert.strictEqual(yield* restore(archive), "state 3 to 4")
    }))
})

describe("ArchiveCheck", () => {
  it.effect("reports damage and the gap that it leaves", () =>
    Effect.gen(function*() {
      const { archive, damage, logs } = yield* whole
      damage(logs[0])
      const [report] = yield* ArchiveCheck.run(archive)
      assert.deepStrictEqual(report?.periods.map(({ first, last }) => [first, last]), [[5, 5], [10, 14]])
      assert.deepStrictEqual(report?.gaps, [{ first: 6, last: 9 }])
      assert.deepStrictEqual(report?.damaged.map(({ name }) => name), [logs[0]])
    }))

  it.effect("verifies the log that replaces merged ones", () =>
    Effect.gen(function*() {
      const { archive, gets, log, logs } = yield* whole
      let merged = ""
      const merge = Effect.gen(function*() {
        merged = yield* log(6, [6000, 7000, 8000, 9000, 10_000, 11_000])
        for (const name of logs.slice(0, 2)) yield* archive.remove(name)
      })
      const get = (name: string) => Stream.unwrap(Effect.as(name === logs[0] ? merge : Effect.void, archive.get(name)))
      const [report] = yield* ArchiveCheck.run({ ...archive, get })
      assert.deepInclude(report, { gaps: [], damaged: [], objects: 4 })
      assert.include(gets, merged)
    }))
})
