/** Calls that wait for the same job. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { constant } from "effect/Function"
import { MaxOpsBeforeYield } from "effect/Scheduler"
import * as TestClock from "effect/testing/TestClock"
import { inBackground, startQueuesWith } from "../../QueueProcesses.ts"

it.effect("two calls get the result of one job, wherever their fibers yield", () =>
  Effect.gen(function*() {
    const queue = yield* (yield* startQueuesWith({ size: 1 })).queue()
    let id = ""
    yield* inBackground(queue.work((payload, job) => {
      id = job.id
      return Effect.as(Effect.sleep(1000), payload)
    }))
    for (let left = 1; left < 20; left++) {
      // Only the ids that `run` has drawn share a watch.
      const first = yield* Effect.forkChild(queue.run("done"))
      yield* Effect.andThen(TestClock.adjust(300), Fiber.interrupt(first))
      // This call yields after `left` operations of its own.
      let late = queue.result(id)
      for (let i = left; i < (yield* MaxOpsBeforeYield); i++) late = Effect.suspend(constant(late))
      const calls = [yield* Effect.forkChild(late), yield* Effect.forkChild(queue.result(id))]
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(calls.map((call) => String(call.pollUnsafe())), Array(2).fill(`Success("done")`))
    }
  }))
