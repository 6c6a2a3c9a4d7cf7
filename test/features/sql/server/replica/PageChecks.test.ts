/** Tests when a server checks the pages of a large database. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import { onTestFinished, vi } from "vitest"
import { PageLedger } from "../../../../../src/features/sql/pages/PageLedger.ts"
import { delayMsMax, PageChecks } from "../../../../../src/features/sql/server/replica/PageChecks.ts"
import { ReplicaFile } from "../../../../../src/features/sql/server/replica/ReplicaFile.ts"
import { numbers } from "../../engine/work.ts"
import { order, shopTest, timeOf } from "../../shopCluster.ts"
import { running } from "../follower.ts"
import { flipBit, placeOf } from "../rig.ts"

const checkMs = 8000

const ofLargeFile = Effect.gen(function*() {
  const ledger = Object.assign(new PageLedger(), { size: 2_500_000 })
  const file = { isDamaged: false, found: 0, stamp: ledger.stamp }
  const check = () => Effect.delay(file.isDamaged ? Effect.die("damaged") : Effect.void, checkMs)
  const copy = { file, check, checkMoved: () => Effect.void } as unknown as ReplicaFile
  const fork = yield* FiberSet.makeRuntime<never, unknown, never>()
  const onDamage = () => file.found++
  const present = Latch.makeUnsafe(false)
  const checks = new PageChecks({ isInThread: true, fork, present, copy: () => copy, ledger: () => ledger, onDamage })
  const delayIn = (term: number) =>
    Effect.flatMap(
      Effect.forkChild(timeOf(checks.beforeWriting(term))),
      (fiber) => Effect.andThen(TestClock.adjust(checkMs), Fiber.join(fiber))
    )
  return { checks, copy, delayIn, file, present }
})

describe("the new leader of a large database", () => {
  it.effect("waits for the check of its start, and for no further one in the same term", () =>
    Effect.gen(function*() {
      const { checks, copy, delayIn, present } = yield* ofLargeFile
      checks.onFound(copy)
      checks.admit(copy)
      checks.onLeading(1)
      yield* TestClock.adjust(checkMs - 1)
      assert.isFalse(present.isOpen())
      yield* TestClock.adjust(1)
      assert.deepEqual([present.isOpen(), yield* delayIn(1)], [true, 0])
    }))

  it.effect("relies on an earlier check after a short wait, and finishes the new one", () =>
    Effect.gen(function*() {
      const { delayIn, file } = yield* ofLargeFile
      yield* delayIn(1)
      file.isDamaged = true
      assert.deepEqual([yield* delayIn(2), file.found], [delayMsMax, 1])
    }))

  it.effect.each([[2, 0, 0], [3, 0, delayMsMax], [2, 61_000, delayMsMax]] as const)(
    "uses the check for a transfer only in the next term, and soon (term $0 after $1 ms)",
    ([term, laterMs, delayMs]) =>
      Effect.gen(function*() {
        const { checks, delayIn } = yield* ofLargeFile
        checks.onTransferAnnounced(1)
        yield* TestClock.adjust(checkMs + laterMs)
        assert.strictEqual(yield* delayIn(term), delayMs)
      })
  )

  shopTest("has checked its pages before a planned transfer", ({ cluster, leader, shop }) =>
    Effect.gen(function*() {
      yield* shop.run(`${numbers(35)} insert into orders (item) select zeroblob(1e6) from n`)
      const leaders: Array<unknown> = []
      const slow = Effect.delay(Effect.map(cluster.leader, (id) => void leaders.push(id)), 1000)
      const check = vi.spyOn(ReplicaFile.prototype, "check").mockReturnValue(slow)
      onTestFinished(() => check.mockRestore())
      yield* cluster.client.transferLeadership()
      assert.strictEqual(leaders[0], leader)
      yield* shop.run(order, ["tea"])
      assert.notStrictEqual(yield* cluster.leader, leader)
      assert.lengthOf(check.mock.calls, 3)
    }), { isSlow: true, databases: { shop: { recordsChanges: false } } })
})

describe("a checkpoint", () => {
  it.effect.each(["frame", "index"])(
    "leaves no damage from the WAL's %s in the main file",
    (part) =>
      Effect.gen(function*() {
        const { catchUp, errors, isRight, leader, path, replica } = yield* running
        leader.write("insert into t values ('a late row')")
        yield* catchUp
        // The index then sends the first frame to page 3 instead of 2.
        if (part === "index") flipBit(`${path}-shm`, 136)
        else flipBit(`${path}-wal`, placeOf(`${path}-wal`, "a late row"))
        yield* Effect.all([replica.pages.checkpoint, replica.shown, isRight])
        assert.lengthOf(errors, part === "index" ? 0 : 1)
      })
  )
})
