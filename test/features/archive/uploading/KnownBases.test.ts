import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ObjectNames from "../../../../src/features/archive/formats/ObjectNames.ts"
import { failed } from "../../../../src/features/archive/Objects.ts"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import { CommittedLog } from "../../../../src/features/archive/uploading/CommittedLog.ts"
import { Uploads } from "../../../../src/features/archive/uploading/Uploads.ts"
import { node } from "../../../domain/Given.ts"

const nameOf = (index: number): string => ObjectNames.ofBase("h", { index, timeMs: index })

/** A history with a base for each millisecond. Expiry must keep 500 bases. */
const make = (count: number) => {
  const memory = ArchiveMemory.make()
  const state = { timeMs: 0, listed: 0, isLocked: false }
  const grow = (more: number): void => {
    for (let i = 0; i < more; i++) memory.objects.set(nameOf(++state.timeMs), new Uint8Array())
  }
  const archive: Archive["Service"] = {
    ...memory,
    list: (...place) =>
      Stream.map(Stream.rechunk(memory.list(...place), 10), (one) => {
        state.listed++
        return one
      }),
    remove: (name) => state.isLocked ? Effect.fail(failed("locked")) : memory.remove(name)
  }
  const clocks = { timeMs: () => state.timeMs, now: () => 0 }
  const committed = new CommittedLog(node({}), clocks, 0)
  const parts = { archive, clocks, committed, history: "h", hasTimeline: true, hasProofs: () => true, keepMs: 500 }
  const uploads = new Uploads(parts)
  const list = uploads.list(() => Infinity)
  grow(count)
  return { objects: memory.objects, state, grow, uploads, list, upkeep: Effect.andThen(list, uploads.expire()) }
}

describe("the bases that a server knows", () => {
  it.effect.each([1500, 6000])(
    "cost the same lists and memory in a locked history of %i",
    (count) =>
      Effect.gen(function*() {
        const { grow, list, state, upkeep, uploads } = make(count)
        state.isLocked = true
        yield* list
        state.listed = 0
        grow(6)
        yield* upkeep
        assert.deepStrictEqual([state.listed, uploads.bases.length], [136, 301])
        assert.deepStrictEqual([uploads.bases[0]?.index, uploads.bases.at(-1)?.index], [1, count + 6])
      })
  )

  it.effect("suffice to expire never early, and at most a hundredth late", () =>
    Effect.gen(function*() {
      const { grow, objects, upkeep } = make(2000)
      for (let round = 0; round < 20; round++) {
        grow(37)
        yield* upkeep
        assert.closeTo(objects.size, 503, 2)
      }
    }))

  it.effect("don't let a deleted sample expire the bases before it", () =>
    Effect.gen(function*() {
      const { list, objects, upkeep } = make(1000)
      yield* list
      objects.delete(nameOf(500))
      yield* Effect.andThen(upkeep, upkeep)
      assert.strictEqual([...objects.keys()][0], nameOf(495))
    }))

  it.effect("follow deletions at both ends", () =>
    Effect.gen(function*() {
      const { list, objects, uploads } = make(1000)
      yield* list
      for (let index = 1; index < 333; index++) objects.delete(nameOf(index))
      yield* list
      assert.strictEqual(uploads.bases[0]?.index, 333)
      for (let index = 778; index <= 1000; index++) objects.delete(nameOf(index))
      yield* list
      assert.deepStrictEqual([uploads.bases.at(-1)?.index, uploads.loss?.afterIndex], [777, 333])
    }))
})
