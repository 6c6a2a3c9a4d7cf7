import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as TestClock from "effect/testing/TestClock"
import { Trigger } from "../../../src/features/coordination/Trigger.ts"

it.effect("a trigger gives its first event to early and late waiters, but not to a cancelled observer", () =>
  Effect.gen(function*() {
    const trigger = new Trigger<string>()
    const early = yield* Effect.forkChild(trigger.await)
    const cancel = trigger.addObserver(() => assert.fail("the observer was cancelled"))
    yield* TestClock.adjust(1)
    cancel()
    trigger.fire(Exit.succeed("first"))
    trigger.fire(Exit.succeed("second"))
    assert.deepStrictEqual(early.pollUnsafe(), Exit.succeed("first"))
    assert.strictEqual(yield* trigger.await, "first")
  }))

it("a trigger is found by its own effect, but not by one that is derived from it", () => {
  const trigger = new Trigger<void>()
  assert.strictEqual(Trigger.of(trigger.await), trigger)
  assert.isUndefined(Trigger.of(Effect.delay(trigger.await, 1)))
})
