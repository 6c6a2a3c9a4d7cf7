/** The revision that all watches of a stream have reached, with watches that the test moves. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as WatchMessages from "../../../../src/layers/kv/watches/WatchMessages.ts"
import { WatchProgress } from "../../../../src/server/etcd/services/WatchProgress.ts"
import * as FakeNode from "../../../layers/fakeNode.ts"

/** `revision` returns the revision of the store whenever the watches are asked. */
const make = (watches: ReadonlyArray<{ reached: number }>, revision: () => number): WatchProgress => {
  const subscribe = () => Stream.sync(() => WatchMessages.event("Progress", revision()))
  return new WatchProgress({ ...FakeNode.make().service, subscribe }, "group", () => watches)
}

describe("the progress of a stream", () => {
  it.effect("waits for a watch of past changes that begins meanwhile", () =>
    Effect.gen(function*() {
      const first = { reached: 5 }
      const second = { reached: 2 }
      const watches = [first]
      const progress = make(watches, () => 9)
      const found = yield* Effect.forkChild(progress.find, { startImmediately: true })
      watches.push(second)
      for (const watch of watches) {
        yield* TestClock.adjust(1000)
        assert.isUndefined(found.pollUnsafe())
        watch.reached = 9
        progress.onReached(watch)
      }
      assert.strictEqual(yield* Fiber.join(found), 9)
    }))

  it.effect("is never before an event that the client has, however long events overtake it", () =>
    Effect.gen(function*() {
      const busy = { reached: 0 }
      const idle = { reached: 0 }
      const progress: WatchProgress = make([busy, idle], () => {
        const revision = idle.reached = busy.reached
        if (revision < 30) progress.onEvent(++busy.reached)
        return revision
      })
      const found = yield* Effect.forkChild(progress.find)
      yield* TestClock.adjust(2000)
      assert.strictEqual(yield* Fiber.join(found), 30)
    }))
})
