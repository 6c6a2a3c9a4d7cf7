import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { command } from "../../../../src/domain/Entry.ts"
import type { Archive } from "../../../../src/features/archive/Archive.ts"
import * as LogObject from "../../../../src/features/archive/formats/LogObject.ts"
import * as ObjectNames from "../../../../src/features/archive/formats/ObjectNames.ts"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import { Deleting } from "../../../../src/features/archive/uploading/Deleting.ts"
import { GapSearch } from "../../../../src/features/archive/uploading/GapSearch.ts"
import * as Housekeeping from "../../../../src/features/archive/uploading/Housekeeping.ts"

const indices = (first: number, last: number) => Array.from({ length: last - first + 1 }, (_, i) => first + i)

/** Each entry is committed at the time of its index. */
const putLog = (archive: Archive["Service"], first: number, last: number, merges = 0) =>
  LogObject.put(archive, "h", {
    marks: indices(first, last).map((index) => ({ index, timeMs: index })),
    batches: [indices(first, last).map((index) => ({ term: 1, index, payload: command(Uint8Array.of(index)) }))]
  }, merges)

const base = (index: number, timeMs: number) => ({
  index,
  timeMs,
  sizeBytes: 0,
  name: ObjectNames.ofBase("h", { index, timeMs })
})

describe("merging", () => {
  it.effect("waits for 60 logs, unless a larger one ends them, and never crosses a gap", () =>
    Effect.gen(function*() {
      const archive = ArchiveMemory.make()
      const logs = yield* Effect.forEach(indices(1, 61), (index) => putLog(archive, index, index))
      assert.deepStrictEqual(Housekeeping.findMergeable(logs), logs.slice(0, 60))
      assert.isUndefined(Housekeeping.findMergeable(logs.toSpliced(30, 1)))
      const large = { ...logs[3] ?? assert.fail(), sizeBytes: 1 << 20 }
      assert.deepStrictEqual(Housekeeping.findMergeable([...logs.slice(0, 3), large]), logs.slice(0, 3))
    }))

  it.effect("keeps each entry and each time of overlapping logs once", () =>
    Effect.gen(function*() {
      const archive = ArchiveMemory.make()
      const ranges = [[3, 4], [1, 6], [5, 9], [10, 10, 1]] as const
      const logs = yield* Effect.forEach(ranges, ([first, last, merges]) => putLog(archive, first, last, merges))
      const merged = yield* Housekeeping.merge(archive, "h", Housekeeping.findMergeable(logs) ?? [], logs, () => {})
      const { batches, marks } = yield* LogObject.get(archive, merged)
      assert.deepStrictEqual(batches.flat().map(({ index }) => index), indices(1, 9))
      assert.deepStrictEqual(marks.map(({ timeMs }) => timeMs), indices(1, 9))
      assert.sameMembers([...archive.objects.keys()], [merged, ...logs].map(({ name }) => name))
    }))
})

describe("expiry", () => {
  const bases = indices(0, 9).map((day) => base(day, day))

  it.for(
    [
      ["keeps the latest base that is old enough", 9, 0, 5],
      ["counts a jump of the clock as half of the time", 400, 0, 7],
      ["believes the clock as far as the server has waited", 400, 390, 9],
      ["deletes less if the clock is behind", -400, 0, 3]
    ] as const
  )("%s", ([, timeMs, knownMs, index]) => {
    assert.strictEqual(Housekeeping.findOldestNeeded(bases, { keepMs: 4, timeMs, knownMs })?.index, index)
  })

  it.effect.each([[true, [30, 40], [35, 40]], [false, [5, 30, 40], [9, 35, 40]]] as const)(
    "crosses a gap only in a cluster with a timeline: %s",
    ([hasTimeline, keptBases, keptLogs]) =>
      Effect.gen(function*() {
        const archive = ArchiveMemory.make()
        const all = [base(5, 1), base(20, 2), base(30, 3), base(40, 4)]
        for (const { name } of all) yield* archive.put(name, 0, Stream.empty)
        for (const [first, last] of [[6, 9], [21, 28], [29, 35], [36, 40]] as const) yield* putLog(archive, first, last)
        const search = new GapSearch((from) => ObjectNames.logs(archive, "h", from))
        const beginning = hasTimeline ? Effect.succeed(0) : search.findOwnBeginning(40)
        const { removeAll } = new Deleting(archive, () => 0, "objects")
        yield* Housekeeping.expire(archive, { history: "h", beginning, removeAll }, all, {
          keepMs: 2,
          timeMs: 5,
          knownMs: 0
        })
        const left = yield* Stream.runCollect(ObjectNames.bases(archive, "h"))
        const logs = yield* Stream.runCollect(ObjectNames.logs(archive, "h"))
        assert.deepStrictEqual([left.map(({ index }) => index), logs.map(({ last }) => last)], [keptBases, keptLogs])
      })
  )
})
