/**
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { createHash } from "node:crypto"
import * as Fs from "node:fs"
import { chunks, keyOf, reachedBy } from "../../../../src/features/sql/model/Changes.ts"
import { historyBytesMax } from "../../../../src/features/sql/model/Limits.ts"
import { ChangeHistory } from "../../../../src/features/sql/pages/ChangeHistory.ts"
import { PageLedger } from "../../../../src/features/sql/pages/PageLedger.ts"
import { diskUseOf } from "../../../../src/features/sql/server/DiskUse.ts"
import * as SnapshotContent from "../../../../src/features/sql/server/replica/SnapshotContent.ts"
import { Watches } from "../../../../src/features/sql/server/replica/Watches.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import { memoryGrowth } from "../../../heldMemory.ts"
import { newPath, spoil, start } from "../server/rig.ts"

const opened = Effect.flatMap(newPath, (path) =>
  Effect.acquireRelease(
    Effect.sync(() => ({ path, history: new ChangeHistory(path) })),
    ({ history }) => Effect.sync(() => history.close())
  ))

const add = (history: ChangeHistory, from: number, to: number, bytes: number): void => {
  for (let revision = from; revision <= to; revision++) {
    const runs = [{ revision: 0, rows: new Uint8Array(bytes).fill(revision) }]
    history.addAll(revision, [chunks.encode([{ table: "t", columns: [], runs }])])
  }
}

/** Returns the revision that the chunks follow, and their own revisions. */
const after = (history: ChangeHistory, revision: number): readonly [number, Array<number>] => {
  const [found] = history.chunksAfter(keyOf(revision), Infinity)
  const runs = found.flatMap(({ sections }) => sections).flatMap((section) => section.runs)
  for (const run of runs) assert.strictEqual(run.rows.at(-1), run.revision % 256)
  return [Math.max(0, reachedBy(found[0]?.previous ?? 0n)), runs.map((run) => run.revision)]
}

const range = (from: number, to: number): Array<number> => Array.from({ length: to - from + 1 }, (_, i) => from + i)

it.effect("a shortened history keeps its latest changes in a shorter file, and goes on", () =>
  Effect.gen(function*() {
    const { history, path } = yield* opened
    add(history, 1, 100, 40_000)
    history.shorten(410_000)
    assert.closeTo(Fs.statSync(path).size, 400_000, 1000)
    add(history, 101, 105, 40_000)
    assert.deepStrictEqual(after(history, 0), [90, range(91, 105)])
  }))

describe("the memory of the history", () => {
  it.effect("has none of the blocks that are in the file", () =>
    Effect.gen(function*() {
      const { history } = yield* opened
      const growth = memoryGrowth()
      add(history, 1, 100, 40_000)
      assert.isBelow(growth().buffers, 1e6)
    }))

  it.effect("stays small while a watch follows many small changes", () =>
    Effect.gen(function*() {
      const { history } = yield* opened
      const watches = new Watches(() => history)
      const pull = yield* Stream.toPull(watches.watch({ _tag: "Watch", table: "t", from: 1 }, "id", () => 0))
      yield* pull
      const growth = memoryGrowth()
      for (let revision = 1; revision <= 6000; revision++) {
        add(history, revision, revision, 20)
        yield* pull
      }
      const { buffers, heap } = growth()
      assert.isBelow(buffers, 1e6)
      assert.isBelow(heap, 4e6)
      watches.stop()
    }), { tags: "slow" })
})

describe("the history", () => {
  it.effect("keeps the latest 64 MiB in a file of limited size", () =>
    Effect.gen(function*() {
      const { history, path } = yield* opened
      add(history, 1, 200, 1e6)
      assert.deepEqual(after(history, 0), [133, range(134, 200)])
      assert.deepEqual(after(history, 198), [198, [199, 200]])
      assert.isBelow(Fs.statSync(path).size, 1.3 * historyBytesMax)
    }))

  it.effect("tells a watch that it has missed the changes of a damaged block", () =>
    Effect.gen(function*() {
      const { history, path } = yield* opened
      add(history, 1, 7, 20_000)
      spoil(path, 15)
      assert.deepEqual([0, 2, 4].map((from) => after(history, from)), [[0, [1, 2]], [4, []], [4, [5, 6, 7]]])
    }))

  it.effect("tells a watch that it has missed writes that were not recorded", () =>
    Effect.gen(function*() {
      const { history } = yield* opened
      add(history, 1, 2, 10)
      history.clear(keyOf(3))
      assert.deepEqual(after(history, 2), [3, []])
      add(history, 4, 4, 10)
      assert.deepEqual([after(history, 2), after(history, 3)], [[3, [4]], [3, [4]]])
    }))

  it.effect("is in a snapshot as it was at that moment, without its damaged blocks", () =>
    Effect.gen(function*() {
      const { history, path } = yield* opened
      const other = yield* opened
      add(history, 1, 7, 20_000)
      const content = SnapshotContent.write(new PageLedger(), history, Stream.empty)
      add(history, 8, 9, 20_000)
      spoil(path, 15)
      yield* SnapshotContent.readState(content, other.history)
      assert.deepEqual([0, 2].map((from) => after(other.history, from)), [[0, [1, 2]], [4, [5, 6, 7]]])
    }))
})

describe("a compressed history", () => {
  const compressing = Effect.tap(opened, ({ history }) => Effect.sync(() => history.mayCompress = true))
  const snapshotOf = (history: ChangeHistory) => SnapshotContent.write(new PageLedger(), history, Stream.empty)

  it.effect("begins at its feature level, and shares a snapshot with earlier blocks", () =>
    Effect.gen(function*() {
      const { replica } = yield* start({ path: yield* newPath, log: [] })
      const { history } = replica.pages
      replica.onLevel(firstLevel.compressedHistory - 1)
      add(history, 1, 2, 40_000)
      assert.strictEqual((yield* Stream.mkUint8Array(snapshotOf(history)))[0], 2)
      replica.onLevel(firstLevel.compressedHistory)
      add(history, 3, 12, 40_000)
      const bytes = yield* Stream.mkUint8Array(snapshotOf(history))
      assert.strictEqual(bytes[0], 4)
      assert.closeTo(bytes.length, 2 * 40_000 + 10 * 4096, 500)
      assert.closeTo(history.bytes, bytes.length, 500)
      const other = yield* opened
      yield* SnapshotContent.readState(Stream.succeed(bytes), other.history)
      assert.deepEqual(after(other.history, 0), [0, range(1, 12)])
    }))

  it.effect("fills a page with each short block of a snapshot", () =>
    Effect.gen(function*() {
      const { history } = yield* opened
      for (const n of range(1, 300)) {
        history.addBlock({ key: keyOf(n), previous: keyOf(n - 1), plainLength: 40_000 }, new Uint8Array(3770 + n))
      }
      const lengths = (yield* Stream.runCollect(snapshotOf(history))).slice(-301, -1).map(({ length }) => length)
      // A padding of exactly 128 bytes gets one byte too many.
      assert.deepEqual(lengths.filter((length) => length !== 4096), [4097])
    }))

  it.effect("keeps 64 MiB of changes, and stays readable when it is shortened", () =>
    Effect.gen(function*() {
      const { history } = yield* compressing
      add(history, 1, 70, 1e6)
      assert.strictEqual(history.blocksAfter(-1n)[0]?.previous, keyOf(3))
      history.shorten(2 * 4096)
      assert.deepEqual(after(history, 0), [68, [69, 70]])
    }))

  it.effect("frees a dropped block only in its file, and a kept block in two snapshots too", () =>
    Effect.gen(function*() {
      const { replica } = yield* start({ path: yield* newPath, log: [] })
      const { history } = replica.pages
      for (const n of range(1, 10)) {
        const span = { key: keyOf(n), previous: keyOf(n - 1), plainLength: historyBytesMax / 4 }
        history.addBlock(span, new Uint8Array(4096))
      }
      const [user] = diskUseOf(replica, undefined as never).users
      assert.strictEqual(user?.footprint(4096).looseBytes, (6 + 3 * 3) * 4096)
    }))

  it.effect("leaves random bytes and large transactions as they are", () =>
    Effect.gen(function*() {
      const { history } = yield* compressing
      history.addAll(1, [createHash("shake128", { outputLength: 40_000 }).digest()])
      add(history, 2, 2, 2e6)
      add(history, 3, 3, 40_000)
      assert.deepEqual(history.blocksAfter(-1n).map(({ plainLength }) => plainLength !== undefined), [
        false,
        false,
        true
      ])
    }))
})
