import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as WatchHub from "../../../../src/layers/kv/watches/WatchHub.ts"
import { TestLog, type Write } from "../store/changeLog.ts"
import { open, prefix, settle } from "../store/watching.ts"

describe("100,000 changes of one revision", () => {
  it.effect("reach ten readers in parts, between which the event loop does other work", () =>
    Effect.gen(function*() {
      const log = new TestLog()
      const hub = WatchHub.make(log)
      const watches = yield* Effect.forEach(Array.from({ length: 10 }), () => open(hub, { keys: prefix("k") }))
      for (const { read } of watches) {
        yield* read
        yield* Effect.forkChild(read, { startImmediately: true })
      }
      log.write(1, Array.from({ length: 100_000 }, (_, i): Write => [`k${i}`, "x"]))
      // The readers pause after the first message, while the hub finds all changes.
      yield* settle
      const changes = () =>
        watches.map(({ events }) =>
          events.reduce((sum, event) => sum + ("changes" in event ? event.changes.length : 0), 0)
        )
      const sum = () => changes().reduce((a, b) => a + b)
      const isComplete = ({ events }: (typeof watches)[number]) => {
        const last = events[events.length - 1]
        return last?._tag === "Changed" && last.isLast
      }
      for (const watch of watches) {
        yield* Effect.forkChild(Effect.repeat(watch.read, { until: () => isComplete(watch) }))
      }
      const turn = Effect.callback<void>((resume) => void setImmediate(() => resume(Effect.void)))
      let most = 0
      while (!watches.every(isComplete)) {
        const before = sum()
        yield* turn
        most = Math.max(most, sum() - before)
      }
      assert.deepStrictEqual(changes(), watches.map(() => 100_000))
      assert.isBelow(most, 10_000)
    }), { tags: "slow" })
})
