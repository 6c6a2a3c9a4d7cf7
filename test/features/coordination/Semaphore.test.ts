/**
 * Semaphores on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Semaphore from "../../../src/features/coordination/Semaphore.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { as, started } from "./programs.ts"

const { whileTimePasses } = TestCluster

describe("a semaphore", () => {
  it.effect("gives out all its permits and no more, in the order of arrival", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const order: Array<number> = []
      let inUse = 0
      let most = 0
      const fibers: Array<Fiber.Fiber<unknown, unknown>> = []
      for (let i = 0; i < 20; i++) {
        const take = i % 5 === 4 ? 3 : 1
        const work = Semaphore.withPermits("api", { permits: 3, take }, () =>
          Effect.gen(function*() {
            order.push(i)
            inUse += take
            most = Math.max(most, inUse)
            yield* Effect.sleep("300 millis")
            inUse -= take
          }))
        fibers.push(yield* Effect.forkChild(as(program())(work)))
        yield* TestClock.adjust(30)
      }
      yield* whileTimePasses(Effect.forEach(fibers, Fiber.join))
      assert.strictEqual(most, 3)
      assert.deepStrictEqual(order, order.toSorted((a, b) => a - b))
      const left = yield* whileTimePasses(program().range("_titan/"))
      assert.deepStrictEqual(left.items, [])
    }))

  it.effect("gives free permits to all programs that don't wait, and no more", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      for (const [permits, take, wait] of [[10, 1, 0], [10, 3, 0], [10, 1, 1]] as const) {
        let held = 0
        let most = 0
        const work = Effect.acquireUseRelease(
          Effect.sync(() => most = Math.max(most, held += take)),
          () => Effect.sleep("5 seconds"),
          () => Effect.sync(() => held -= take)
        )
        const results = yield* whileTimePasses(Effect.all(
          Array.from(
            { length: 12 },
            () =>
              as(program())(Semaphore.withPermits("api", { permits, take }, () => work, { wait })).pipe(
                Effect.match({ onFailure: ({ _tag }) => _tag, onSuccess: () => "got" })
              )
          ),
          { concurrency: "unbounded" }
        ))
        const fitting = Math.floor(permits / take)
        assert.deepStrictEqual(results.toSorted(), [
          ...Array.from({ length: 12 - fitting }, () => "LockTimeout"),
          ...Array.from({ length: fitting }, () => "got")
        ])
        assert.strictEqual(most, fitting * take)
      }
    }), { timeout: 60_000 })

  it.effect("is refused to programs that give another number of permits", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const holding = yield* Effect.forkChild(
        as(program())(Semaphore.withPermits("api", { permits: 5 }, () => Effect.never))
      )
      yield* TestClock.adjust("1 second")
      for (const permits of [4, 50]) {
        const other = as(program())(Semaphore.withPermits("api", { permits }, () => Effect.void))
        const error = yield* Effect.flip(whileTimePasses(other))
        assert.deepInclude(error, { _tag: "SizeMismatch", size: permits, inUse: 5 })
      }
      const full = as(program())(Semaphore.withPermits("api", { permits: 5, take: 5 }, () => Effect.void, { wait: 0 }))
      assert.strictEqual((yield* Effect.flip(whileTimePasses(full)))._tag, "LockTimeout")
      const some = as(program())(
        Semaphore.withPermits("api", { permits: 5, take: 4 }, () => Effect.succeed(1), { wait: 0 })
      )
      assert.strictEqual(yield* whileTimePasses(some), 1)
      yield* whileTimePasses(Fiber.interrupt(holding))
      assert.strictEqual(
        yield* whileTimePasses(as(program())(Semaphore.withPermits("api", { permits: 4 }, () => Effect.succeed(2)))),
        2
      )
    }))

  it.effect("refuses impossible numbers", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      for (const permits of [{ permits: 0 }, { permits: 1.5 }, { permits: 2, take: 3 }, { permits: 2, take: 0 }]) {
        const error = yield* Effect.flip(as(program())(Semaphore.withPermits("api", permits, () => Effect.void)))
        assert.strictEqual(error._tag, "Malformed")
      }
    }))
})
