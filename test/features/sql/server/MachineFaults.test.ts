/** Databases in a cluster whose files are deleted, whose disks fill, and whose writers fail. */
import { assert, describe, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { existsSync, fstatSync, rmSync, statSync } from "node:fs"
import { PageDiff } from "../../../../src/features/sql/engine/PageDiff.ts"
import { Writer, Writers } from "../../../../src/features/sql/engine/Writer.ts"
import { PageFile } from "../../../../src/features/sql/pages/PageFile.ts"
import { Files } from "../../../../src/features/sql/server/Files.ts"
import { order, type Shop, shopTest, timeOf } from "../shopCluster.ts"

const single = { size: 1 }

const during = <S extends { readonly mockRestore: () => void }>(spy: S) =>
  Effect.acquireRelease(Effect.succeed(spy), () => Effect.sync(() => spy.mockRestore()))

const termOf = ({ cluster }: Shop) => Effect.map(cluster.node("n1").status, ({ term }) => term)

describe.each(["", "-wal", "-shm"])("without shop.db%s", (end) => {
  shopTest(
    "a read has the latest rows",
    Effect.fn(function*({ cluster, items, shop }) {
      rmSync(cluster.databaseFile("n1", "shop") + end)
      yield* shop.run(order, ["tea"])
      assert.deepEqual(yield* items, ["tea"])
      assert.isTrue(existsSync(cluster.databaseFile("n1", "shop") + end))
    }),
    single
  )
})

shopTest(
  "a new writer notices a deleted file",
  Effect.fn(function*({ cluster, items, shop }) {
    rmSync(cluster.databaseFile("n1", "shop"))
    ;(yield* during(vi.spyOn(Writer.prototype, "run"))).mockImplementationOnce(() => assert.fail())
    yield* shop.run(order, ["tea"])
    assert.deepEqual(yield* items, ["tea"])
  }),
  single
)

describe("a writer that never opens", () => {
  const broken = Effect.suspend(() =>
    during(vi.spyOn(Writer.prototype, "run").mockImplementationOnce(() => assert.fail()))
  )
  const failing = Effect.andThen(
    broken,
    () => during(vi.spyOn(Writers.prototype, "open").mockImplementation(() => assert.fail("no memory")))
  )

  shopTest(
    "makes each server hand over once, and shows in the status",
    Effect.fn(function*(given) {
      const open = yield* failing
      const before = yield* termOf(given)
      yield* Effect.flip(given.shop.run(order, ["tea"]))
      assert.isAtMost((yield* termOf(given)) - before, 3)
      assert.include(JSON.stringify(yield* given.cluster.statuses), "no memory")
      open.mockRestore()
      yield* Effect.sleep("12 seconds")
      assert.notInclude(JSON.stringify(yield* given.cluster.statuses), "no memory")
      yield* given.shop.run(order, ["jam"])
      assert.deepEqual(yield* given.items, ["jam"])
    })
  )

  shopTest(
    "lets the deadline of a write pass if it hangs",
    Effect.fn(function*({ shop }) {
      yield* broken
      yield* during(vi.spyOn(Files.prototype, "fork").mockReturnValue(Effect.never))
      const ended = Effect.timeoutOption(Effect.flip(shop.run(order, ["tea"])), "1 minute")
      assert.isBelow(yield* timeOf(ended), 15_000)
    }),
    single
  )
})

shopTest(
  "a worn writer frees its WAL without a further request",
  Effect.fn(function*({ items, shop }) {
    const close = yield* during(vi.spyOn(Writer.prototype, "close"))
    yield* during(vi.spyOn(PageDiff.prototype, "walBytes", "get").mockReturnValue(2 ** 30))
    yield* shop.run(order, ["tea"])
    yield* Effect.sleep(100)
    assert.deepEqual([close.mock.calls.length, yield* items], [1, ["tea"]])
  }),
  single
)

shopTest(
  "reads are answered although the leader's disk takes no pages",
  Effect.fn(function*(given) {
    const { cluster, items, leader, shop } = given
    const { ino } = statSync(cluster.databaseFile(leader, "shop"))
    const { flush } = PageFile.prototype
    yield* during(
      vi.spyOn(PageFile.prototype, "flush").mockImplementation(function(this: PageFile) {
        if (fstatSync(this.descriptors.main).ino !== ino) return flush.call(this)
        this.problem = "ENOSPC"
        return false
      })
    )
    yield* shop.run(order, ["tea"])
    assert.deepEqual(yield* items, ["tea"])
    for (const _ of cluster.ids) {
      assert.lengthOf(yield* shop.all("select * from orders", [], { consistency: "follower" }), 1)
    }
  })
)
