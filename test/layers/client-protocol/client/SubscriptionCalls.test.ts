import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as SubscriptionCalls from "../../../../src/layers/client-protocol/client/SubscriptionCalls.ts"

describe("thousands of subscriptions at once", () => {
  it.effect("are opened a few at a time, so that probes of the connection are answered in between", () =>
    Effect.gen(function*() {
      const mayOpen = yield* Deferred.make<void>()
      let called = 0
      const subscribe = SubscriptionCalls.make(() => {
        const confirmed = Stream.as(Stream.fromEffect(Deferred.await(mayOpen)), new Uint8Array(0))
        return Stream.concat(
          Stream.suspend(() => {
            called++
            return confirmed
          }),
          Stream.never
        )
      }, () => Effect.never)
      yield* Effect.forEach(
        Array.from({ length: 1000 }),
        () => Effect.forkChild(Stream.runDrain(subscribe(new Uint8Array())), { startImmediately: true })
      )
      assert.strictEqual(called, 128)
      yield* Deferred.succeed(mayOpen, undefined)
      yield* TestClock.adjust(0)
      assert.strictEqual(called, 1000)
    }))
})
