import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { AsyncLocalStorage } from "node:async_hooks"
import * as Eager from "../../src/services/Eager.ts"

const settle = Effect.forEach(Array.from({ length: 10 }), () => Effect.yieldNow, { discard: true })

/** Runs a mailbox, and records the items that each call of `handle` gets. */
const running = Effect.fnUntraced(function*<E>(handle: (items: ReadonlyArray<number>) => Effect.Effect<void, E>) {
  const mailbox = yield* Eager.mailbox<number>()
  const taken: Array<ReadonlyArray<number>> = []
  const run = mailbox.run((items) => {
    taken.push(items)
    return handle(items)
  })
  return { mailbox, taken, fiber: yield* Effect.forkChild(run, { startImmediately: true }) }
})

describe("a function of a service", () => {
  const counting = () => {
    const total = { count: 0 }
    return { total, add: Eager.lazy((by: number) => Effect.succeed(total.count += by)) }
  }

  it.effect("does nothing until its effect runs, and runs again with it", () =>
    Effect.gen(function*() {
      const counter = counting()
      const add = counter.add(2)
      assert.strictEqual(counter.total.count, 0)
      assert.deepStrictEqual([yield* add, yield* add], [2, 4])
    }))

  it("begins at once in its eager form, also in a copy of the service", () => {
    const counter = counting()
    assert.isTrue(Exit.isExit(Eager.of({ ...counter }, "add")(2)))
    assert.strictEqual(counter.total.count, 2)
  })

  it.effect("is called as a method, in a fiber, if a program has replaced it", () =>
    Effect.gen(function*() {
      const replaced = {
        ...counting(),
        add(by: number) {
          return Effect.succeed(this.total.count -= by)
        }
      }
      const begun = Eager.of(replaced, "add")(2)
      assert.strictEqual(replaced.total.count, 0)
      assert.strictEqual(yield* begun, -2)
    }))
})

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

describe("a loop", () => {
  it.effect("does not work in the AsyncLocalStorage of the caller that wakes it", () =>
    Effect.gen(function*() {
      const loop = new Eager.Loop()
      const storage = new AsyncLocalStorage<string>()
      const seen = [] as Array<unknown>
      yield* Effect.forkChild(loop.run(() => void seen.push(storage.getStore())), { startImmediately: true })
      storage.run("caller", () => loop.wake())
      assert.deepStrictEqual(seen, [undefined, undefined])
    }))

  it.effect("does all waiting pieces of work when it wakes once", () =>
    Effect.gen(function*() {
      const loop = new Eager.Loop()
      let left = 0
      yield* Effect.forkChild(loop.run(() => left === 0 ? undefined : Exit.succeed(left--)), { startImmediately: true })
      left = 3
      loop.wake()
      assert.strictEqual(left, 0)
    }))

  it.effect("does no further work once its own work has interrupted it", () =>
    Effect.gen(function*() {
      const loop = new Eager.Loop()
      let left = 0
      const run = loop.run(() => {
        if (left === 0) return undefined
        if (--left === 2) fiber.interruptUnsafe()
        return Effect.void
      })
      const fiber: Fiber.Fiber<never> = yield* Effect.forkChild(run, { startImmediately: true })
      left = 4
      loop.wake()
      loop.wake()
      assert.strictEqual(left, 2)
    }))
})
