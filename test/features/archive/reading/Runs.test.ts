import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveCheck from "../../../../src/features/archive/reading/ArchiveCheck.ts"
import * as ArchiveReader from "../../../../src/features/archive/reading/ArchiveReader.ts"
import * as Histories from "../../../../src/features/archive/reading/Histories.ts"
import { flipped, writer } from "../archivedObjects.ts"

/** Bases at 1 and 990, and a log for each entry up to 3001. An entry's time is 10 × its index. */
const long = Effect.gen(function*() {
  const archive = ArchiveMemory.make()
  const { base, log } = writer(archive)
  const names = new Map<number, string>()
  for (const index of [1, 990]) yield* base(index, 10 * index)
  for (let index = 2; index <= 3001; index++) names.set(index, yield* log(index, [10 * index]))
  return { archive, log, nameOf: (index: number): string => names.get(index) ?? assert.fail() }
})

/** Returns the last index, after it has checked the entries. */
const consume = Effect.fnUntraced(function*({ log, snapshot }: ArchiveReader.Opened) {
  const indices = (yield* Stream.runCollect(log.entries)).flat().map(({ index }) => index)
  const { index } = snapshot.last
  assert.deepStrictEqual(indices, Array.from({ length: log.last.index - index }, (_, i) => index + 1 + i))
  return log.last.index
})

describe("a history whose logs are folded into runs", { tags: "slow" }, () => {
  it.effect("restores the moments within runs and at their ends", () =>
    Effect.gen(function*() {
      const { archive } = yield* long
      assert.isBelow((yield* Histories.list(archive, "h")).logs.length, 1010)
      for (const index of [1, 2, 3, 50, 990, 991, 1001, 1002, 1003]) {
        for (const moment of [{ index }, { timeMs: 10 * index }, { timeMs: 10 * index + 9 }]) {
          assert.strictEqual(yield* ArchiveReader.read(archive, moment, consume), index)
        }
      }
    }))

  it.effect("shows a damaged log within a run", () =>
    Effect.gen(function*() {
      const { archive, nameOf } = yield* long
      archive.objects.set(nameOf(1050), flipped(archive.objects.get(nameOf(1050))))
      assert.include((yield* Effect.flip(ArchiveReader.read(archive, {}, consume))).message, "--at-revision 1049")
      const [report] = yield* ArchiveCheck.run(archive)
      assert.deepInclude(report, { gaps: [{ first: 1050, last: 3001 }], objects: 3002 })
      assert.deepStrictEqual(report?.damaged.map(({ name }) => name), [nameOf(1050)])
    }))

  it.effect("goes on if logs are merged across the end of a run", () =>
    Effect.gen(function*() {
      const { archive, log, nameOf } = yield* long
      const opened = yield* ArchiveReader.open(archive, { index: 1010 })
      yield* log(1001, [10_010, 10_020])
      archive.objects.delete(nameOf(1001))
      assert.strictEqual(yield* consume(opened), 1010)
    }))
})
