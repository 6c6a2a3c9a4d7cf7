import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { vi } from "vitest"
import { CommitBatching } from "../../../../../src/features/sql/server/leader/CommitBatching.ts"
import { order, shopTest, upTo } from "../../shopCluster.ts"

const started = Effect.gen(function*() {
  const clock = yield* Clock.Clock
  const commits = new CommitBatching(() => clock.currentTimeMillisUnsafe())
  yield* Effect.forkScoped(commits.timer.run, { startImmediately: true })
  const log: Array<number> = []
  let added = 0
  /** Returns the length of the log afterwards. */
  const add = (count: number, isFollowed = true): number => {
    for (let i = 0; i < count; i++) {
      const position = added++
      commits.add(() => void log.push(position), isFollowed)
    }
    return log.length
  }
  return { add, log }
})

it.effect("commits of a long queue reach the log in batches, and in order", () =>
  Effect.map(started, ({ add, log }) => {
    assert.deepEqual([add(1), add(7), add(7), add(1)], [1, 8, 8, 16])
    assert.deepEqual(log, [...log.keys()])
  }))

it.effect("a commit without a successor ends the batching", () =>
  Effect.map(started, ({ add }) => assert.deepEqual([add(10), add(1, false), add(1)], [8, 11, 12])))

it.effect("commits don't wait for a slow successor", () =>
  Effect.gen(function*() {
    const { add, log } = yield* started
    assert.equal(add(10), 8)
    yield* TestClock.adjust(4)
    assert.lengthOf(log, 10)
  }))

shopTest(
  "functions that compete for a row share rounds of the log, and lose no update",
  Effect.fn(function*({ items, shop }) {
    const add = vi.spyOn(CommitBatching.prototype, "add")
    yield* Effect.addFinalizer(() => Effect.sync(() => add.mockRestore()))
    yield* shop.run(order, [0])
    const increment = shop.transaction((tx) =>
      Effect.flatMap(
        Effect.tap(tx.get("select item from orders"), Effect.sleep(1)),
        (row) => tx.run("update orders set item = ?", [Number(row?.["item"]) + 1])
      )
    )
    yield* Effect.forEach(upTo(30), () => increment, { concurrency: "unbounded" })
    assert.deepEqual(yield* items, [30])
    assert.include(add.mock.calls.map(([, isFollowed]) => Number(isFollowed)).join(""), "1".repeat(16))
  })
)
