import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { AsyncLocalStorage } from "node:async_hooks"
import * as Handoffs from "../../../src/services/scheduling/Handoffs.ts"

const settle = Effect.forEach(Array.from({ length: 10 }), () => Effect.yieldNow, { discard: true })

/** Runs a mailbox, and records the items that each call of `handle` gets. */
const running = Effect.fnUntraced(
  function*<E>(handle: (items: ReadonlyArray<number>) => Effect.Effect<void, E>, handoffs?: Handoffs.Handoffs) {
    const mailbox = (handoffs ?? (yield* Handoffs.make)).mailbox<number>()
    const taken: Array<ReadonlyArray<number>> = []
    const run = mailbox.run((items) => {
      taken.push(items)
      return handle(items)
    })
    return { mailbox, taken, fiber: yield* Effect.forkChild(run, { startImmediately: true }) }
  }
)

describe("a mailbox", () => {
  it.effect("hands over the items of one task together, after that task", () =>
    Effect.gen(function*() {
      const { mailbox, taken } = yield* running(() => Effect.void)
      for (const item of [1, 2]) mailbox.offer(item)
      assert.deepStrictEqual(taken, [])
      yield* settle
      assert.deepStrictEqual(taken, [[1, 2]])
    }))

  it.effect("keeps later items until the work on the earlier ones has ended", () =>
    Effect.gen(function*() {
      const done = yield* Deferred.make<void>()
      const { mailbox, taken } = yield* running(() => Deferred.await(done))
      for (const item of [1, 2, 3]) yield* Effect.andThen(Effect.sync(() => mailbox.offer(item)), settle)
      assert.deepStrictEqual(taken, [[1]])
      yield* Deferred.succeed(done, undefined)
      yield* settle
      assert.deepStrictEqual(taken, [[1], [2, 3]])
    }))

  it.effect("lets other fibers run while its work keeps offering items", () =>
    Effect.gen(function*() {
      const { mailbox, taken } = yield* running(([item = 0]): Effect.Effect<void> => {
        if (item < 1000) mailbox.offer(item + 1)
        return Effect.void
      })
      mailbox.offer(1)
      yield* settle
      assert.isAbove(taken.length, 1)
      assert.isBelow(taken.length, 100)
    }))

  it.effect("ends with the failure of its work, or with what the work throws", () =>
    Effect.gen(function*() {
      const failing = yield* running(() => Effect.fail("failed"))
      const throwing = yield* running(() => {
        throw "thrown"
      })
      for (const { mailbox } of [failing, throwing]) mailbox.offer(1)
      assert.strictEqual(yield* Effect.flip(Fiber.join(failing.fiber)), "failed")
      assert.strictEqual(yield* Effect.catchDefect(Fiber.join(throwing.fiber), Effect.succeed), "thrown")
    }))

  it.effect("handles nothing once it is closed or interrupted, not even waiting items", () =>
    Effect.gen(function*() {
      const closed = yield* running(() => Effect.void)
      const interrupted = yield* running(() => Effect.void)
      for (const { mailbox } of [closed, interrupted]) mailbox.offer(1)
      closed.mailbox.close()
      interrupted.fiber.interruptUnsafe()
      yield* settle
      assert.deepStrictEqual([closed.taken, interrupted.taken], [[], []])
    }))
})

describe("an event", () => {
  it.effect("ends when the loops have done the work that it caused", () =>
    Effect.gen(function*() {
      const handoffs = yield* Handoffs.make
      const second = yield* running(() => Effect.void, handoffs)
      const first = yield* running((items) => Effect.succeed(second.mailbox.offer(items.length)), handoffs)
      Handoffs.asEvent(() => [7, 8].forEach(first.mailbox.offer))
      assert.deepStrictEqual([first.taken, second.taken], [[[7, 8]], [[2]]])
    }))

  it.effect("ends although two loops keep giving each other work", () =>
    Effect.gen(function*() {
      const handoffs = yield* Handoffs.make
      const back = handoffs.mailbox<number>()
      const { mailbox, taken } = yield* running(
        ([n = 0]) => Effect.succeed(n < 9 ? back.offer(n) : undefined),
        handoffs
      )
      yield* Effect.forkChild(back.run(([n = 0]) => Effect.succeed(mailbox.offer(n + 1))), { startImmediately: true })
      Handoffs.asEvent(() => mailbox.offer(1))
      assert.deepStrictEqual(taken.flat(), [1, 2, 3])
      yield* settle
      assert.lengthOf(taken, 9)
    }))

  it.effect("joins items that wait already, so that a tick does not overtake other connections", () =>
    Effect.gen(function*() {
      const { mailbox, taken } = yield* running(() => Effect.void)
      mailbox.offer(1)
      for (const item of [2, 3]) Handoffs.asEvent(() => mailbox.offer(item))
      yield* settle
      assert.deepStrictEqual(taken, [[1, 2, 3]])
    }))

  it.effect("loses no work if it throws", () =>
    Effect.gen(function*() {
      const { mailbox, taken } = yield* running(() => Effect.void)
      const handle = () => {
        mailbox.offer(1)
        throw new Error("thrown")
      }
      assert.throws(() => Handoffs.asEvent(handle), "thrown")
      yield* settle
      assert.deepStrictEqual(taken, [[1]])
    }))

  it.effect("does not pass its AsyncLocalStorage on to the loops", () =>
    Effect.gen(function*() {
      const storage = new AsyncLocalStorage<string>()
      const seen = [] as Array<unknown>
      const { mailbox } = yield* running(() => Effect.succeed(void seen.push(storage.getStore())))
      storage.run("caller", () => Handoffs.asEvent(() => mailbox.offer(1)))
      assert.deepStrictEqual(seen, [undefined])
    }))
})
