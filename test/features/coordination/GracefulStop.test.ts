import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { finishWithin, finishWithinProblem, unlessRequested } from "../../../src/features/coordination/GracefulStop.ts"
import { Trigger } from "../../../src/features/coordination/Trigger.ts"
import { StopRequest } from "../../../src/services/scheduling/StopRequest.ts"

/** Writes down how work that takes ten seconds ends. */
const tenSeconds = (log: Array<string>) =>
  Effect.sleep("10 seconds").pipe(
    Effect.andThen(Effect.sync(() => log.push("finished"))),
    Effect.onInterrupt(() => Effect.sync(() => log.push("interrupted")))
  )

const noteRequest = (log: Array<string>, requested: Effect.Effect<void>) =>
  Effect.forkChild(Effect.andThen(requested, Effect.sync(() => log.push("requested"))), { startImmediately: true })

describe("interrupted work", () => {
  it.effect.each(
    [
      ["finishes in its time", "10 seconds", ["requested", "finished"]],
      ["is interrupted when its time is over", "9 seconds", ["requested", "interrupted"]],
      ["is interrupted at once without a time", undefined, ["interrupted"]]
    ] as const
  )("%s", ([, duration, expected]) =>
    Effect.gen(function*() {
      const log: Array<string> = []
      const whole = finishWithin(duration, (requested) => Effect.andThen(noteRequest(log, requested), tenSeconds(log)))
      const fiber = yield* Effect.forkChild(whole, { startImmediately: true })
      const stopping = yield* Effect.forkChild(Fiber.interrupt(fiber), { startImmediately: true })
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(log, expected.slice(0, 1))
      yield* TestClock.adjust("9 seconds")
      yield* Fiber.join(stopping)
      assert.deepStrictEqual(log, [...expected])
    }))
})

describe("a request to stop", () => {
  it.effect("interrupts the wait and its caller, if it comes from a trigger", () =>
    Effect.gen(function*() {
      const log: Array<string> = []
      const request = new Trigger<void>()
      const waiting = yield* Effect.forkChild(unlessRequested(request.await, Effect.asVoid(tenSeconds(log))))
      yield* TestClock.adjust("1 second")
      request.fire(Exit.void)
      yield* TestClock.adjust(0)
      assert.deepStrictEqual(log, ["interrupted"])
      assert.isTrue(Exit.hasInterrupts(waiting.pollUnsafe() ?? Exit.void))
    }))

  it.effect("ends the wait for work, but not what running work waits for", () =>
    Effect.gen(function*() {
      const request = yield* Deferred.make<void>()
      const inner = finishWithin(undefined, (requested) => unlessRequested(requested, Effect.sleep("2 seconds")))
      const outer = finishWithin(
        "1 minute",
        (requested) => Effect.andThen(unlessRequested(requested, Effect.void), inner)
      )
      const waiting = finishWithin("1 minute", (requested) => unlessRequested(requested, Effect.never))
      const fibers = yield* Effect.forEach(
        [outer, waiting],
        (one) =>
          Effect.forkChild(Effect.provideService(one, StopRequest, Deferred.await(request)), { startImmediately: true })
      )
      yield* TestClock.adjust("1 second")
      yield* Deferred.succeed(request, undefined)
      yield* TestClock.adjust("1 second")
      const exits = fibers.map((fiber) => fiber.pollUnsafe())
      assert.deepStrictEqual(
        exits.map((exit) => exit && Exit.isSuccess(exit)),
        [true, false]
      )
    }))
})

it("a time that is no duration is refused by name", () => {
  for (const bad of ["soon", -1, [], null]) assert.match(finishWithinProblem(bad) ?? "", /^finishWithin /)
  for (const good of [undefined, 0, "30 seconds", Infinity]) assert.isUndefined(finishWithinProblem(good))
})
