import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Run } from "../../../../src/layers/sql/model/Messages.ts"
import { type Request, WriteQueue } from "../../../../src/layers/sql/server/WriteQueue.ts"

const turn = { term: 1, serial: 1 }

/** The request has all statements of its transaction. */
const skip = 0

const request = (run: Partial<Run> = { skip }): Request => ({
  run: { work: Uint8Array.of(1), ...run },
  append: () => {},
  answer: () => {},
  isAwaited: () => true,
  failures: 0
})

/** Returns the request that may run at once. */
const ready = (turns: WriteQueue): Request | undefined => {
  const fiber = Effect.runFork(turns.next)
  const exit = fiber.pollUnsafe()
  fiber.interruptUnsafe()
  return exit?._tag === "Success" ? exit.value : undefined
}

/** A transaction holds the turn from the time 0, and another request waits. */
const held = (holdMs: number) => {
  const clock = { nowMs: 0 }
  const other = request()
  const turns = new WriteQueue(() => clock.nowMs)
  const beginWait = turns.open(turn, true, holdMs)
  turns.add(other)
  return { beginWait, clock, other, turns }
}

describe("turns", () => {
  it("end a batch after a request for the turn, and keep long and incomplete ones out of it", () => {
    const turns = new WriteQueue(() => 0)
    const runs = [{ skip }, { skip, holdMs: 0 }, { skip, holdMs: 1 }, { skip }, { skip, isLong: true }]
    for (const run of [...runs, { skip }, { turn }]) turns.add(request(run))
    assert.deepEqual(Array.from({ length: 5 }, () => turns.take().requests.length), [3, 1, 1, 1, 1])
  })

  it("let the holder's next statement pass those who wait", () => {
    const { beginWait, turns } = held(1000)
    beginWait()
    assert.isUndefined(ready(turns))
    const next = request({ turn, holdMs: 1000 })
    turns.add(next)
    assert.strictEqual(ready(turns), next)
    assert.deepEqual(turns.take(), { requests: [next], isContinued: true })
  })

  it.each([[1, 500], [1000, 1000], [60_000, 5000]])("for %i ms, wait %i ms from the reply on", (holdMs, waitMs) => {
    const { beginWait, clock, other, turns } = held(holdMs)
    clock.nowMs = 10_000
    assert.isUndefined(ready(turns))
    beginWait()
    clock.nowMs += waitMs - 1
    assert.isUndefined(ready(turns))
    clock.nowMs++
    assert.strictEqual(ready(turns), other)
  })

  it("last at most ten minutes while others wait", () => {
    const { beginWait, clock, other, turns } = held(5000)
    beginWait()
    for (; ready(turns) === undefined; clock.nowMs += 1000) {
      turns.add(request({ turn, holdMs: 5000 }))
      assert.isTrue(turns.take().isContinued)
      turns.open(turn, true, 5000)()
      assert.isBelow(clock.nowMs, 700_000)
    }
    assert.deepEqual([ready(turns), clock.nowMs], [other, 600_000])
  })
})
