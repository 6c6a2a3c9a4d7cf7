import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { describe, isNear } from "../../../../src/server/health/LimitAdvice.ts"
import { CopyWork } from "../../../../src/services/node/memory/CopyWork.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { FakeHeap } from "./fakeHeap.ts"

it.effect("work that runs short of memory stops, and is reported until it succeeds", () => {
  const lines: Array<string> = []
  return Effect.gen(function*() {
    const heap = new FakeHeap()
    const work = new CopyWork(heap)
    const copy = (live: number, outside = 0) =>
      whileTimePasses(
        work.run(
          "the copy",
          Effect.sync(() => heap.collect(live, outside)).pipe(Effect.andThen(Effect.sleep(50)), Effect.as("done"))
        )
      )
    assert.isUndefined(yield* copy(850_000))
    assert.isUndefined(yield* copy(0, 3_600_000))
    assert.lengthOf(lines.filter((line) => line.includes("the copy has stopped")), 1)
    const limit = { name: "state-memory-bytes", used: 1, max: 2, stopped: [...work.stopped] }
    assert.isTrue(isNear(limit))
    assert.include(describe(limit), "has stopped the copy")
    assert.deepStrictEqual([yield* copy(780_000), work.stopped.size], ["done", 0])
  }).pipe(Effect.provide(Logger.layer([Logger.map(Logger.formatLogFmt, (line) => lines.push(line))])))
})

it.effect.each([[0.5, "done"], [0.85, undefined]] as const)(
  "awaited work stops only if a forced collection confirms the shortage, here at a share of %s",
  ([share, result]) =>
    Effect.gen(function*() {
      const heap = new FakeHeap()
      Object.assign(heap, { collectNow: () => void (heap.usedShare = share) })
      const copy = Effect.sync(() => heap.collect(850_000)).pipe(Effect.andThen(Effect.sleep(50)), Effect.as("done"))
      assert.strictEqual(yield* whileTimePasses(new CopyWork(heap).run("the copy", copy, { isAwaited: true })), result)
    }).pipe(Effect.provide(Logger.layer([])))
)

it.each([[0.5, false], [0.85, true]] as const)(
  "a function that can't pause stops only if a forced collection confirms the shortage, here at a share of %s",
  (share, isShort) => {
    const heap = new FakeHeap()
    Object.assign(heap, { usedShare: 0.95, collectNow: () => void (heap.usedShare = share) })
    assert.strictEqual(new CopyWork(heap).isShortNow(), isShort)
  }
)
