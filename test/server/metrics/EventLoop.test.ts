import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import * as EventLoop from "../../../src/server/metrics/EventLoop.ts"
import { until } from "../../layers/connectionEnds.ts"
import { type Line, withLog } from "../../layers/peerNode.ts"

/** Blocks the event loop, and then lets Node's monitor notice it. */
const block = (ms: number) =>
  TestClock.withLive(Effect.gen(function*() {
    yield* Effect.sleep(120)
    const end = performance.now() + ms
    while (performance.now() < end);
    yield* Effect.sleep(120)
  }))

/** Returns the log lines about the event loop since the last call. */
const said = (lines: Queue.Dequeue<Line>) =>
  Effect.map(Queue.clear(lines), (all) => all.filter(({ text }) => text.startsWith("the event loop")))

describe("a blocked event loop", () => {
  it.effect(
    "is logged and counted if it was blocked for longer than an election timeout",
    () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const loop = yield* EventLoop.make({ node: "n1", electionMs: 300 })
          yield* block(1500)
          yield* TestClock.adjust(1000)
          const [line] = yield* said(lines)
          assert.match(line?.text ?? "", /^the event loop was blocked for \d+\.\d s: .* after 300 ms/)
          assert.isAtLeast(Number(line?.annotations["seconds"]), 1.4)
          assert.isAtLeast(loop.delay().max, 1.4)
          assert.isAtLeast(loop.blocked(), 1)
          assert.isAtLeast(loop.longPauses(), 1)
        })
      ),
    { tags: "slow" }
  )

  it.effect(
    "is also logged if the delay starts right after a measurement",
    () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const loop = yield* EventLoop.make({ node: "n1", electionMs: 1390 })
          yield* block(0)
          yield* TestClock.adjust(1000)
          const end = performance.now() + 1500
          while (performance.now() < end);
          yield* TestClock.adjust(1000)
          const [line] = yield* said(lines)
          assert.isAtLeast(Number(line?.annotations["seconds"]), 1.4)
          assert.strictEqual(loop.blocked(), 1)
        })
      ),
    { tags: "slow" }
  )

  it.effect(
    "is logged at most once in five seconds, but counted each time",
    () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const loop = yield* EventLoop.make({ node: "n1", electionMs: 100 })
          for (let times = 1; times <= 5; times++) {
            yield* block(200)
            yield* TestClock.adjust(1000)
            assert.strictEqual(loop.blocked(), times)
          }
          assert.strictEqual((yield* said(lines)).length, 1)
          yield* block(200)
          yield* TestClock.adjust(1000)
          assert.strictEqual((yield* said(lines)).length, 1)
        })
      ),
    { tags: "slow" }
  )

  it.effect(
    "is logged by a single server only if the pause is long, and without a word about leaders",
    () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const loop = yield* EventLoop.make({ node: "n1", electionMs: 100, isAlone: Effect.succeed(true) })
          yield* block(200)
          yield* TestClock.adjust(1000)
          assert.strictEqual(loop.blocked(), 1)
          // A pause of the test's machine may have made the block a long one.
          assert.lengthOf(yield* said(lines), loop.longPauses())
          yield* TestClock.adjust(5000)
          yield* block(1200)
          yield* TestClock.adjust(1000)
          assert.match((yield* said(lines))[0]?.text ?? "", /answered nothing\. Either/)
        })
      ),
    { tags: "slow" }
  )

  it.effect("no longer appears in the delays after a while", () =>
    Effect.gen(function*() {
      const loop = yield* EventLoop.make({ node: "n1", electionMs: 100_000 })
      yield* block(1500)
      yield* TestClock.adjust(31_000)
      assert.isAtLeast(loop.delay().max, 1.4)
      yield* TestClock.adjust(31_000)
      yield* TestClock.withLive(until("it is forgotten", () => loop.delay().max < 1.4))
    }), { tags: "slow" })
})
