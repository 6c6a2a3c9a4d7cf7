import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Eager from "../../../src/services/scheduling/Eager.ts"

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

describe("a loop", () => {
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
