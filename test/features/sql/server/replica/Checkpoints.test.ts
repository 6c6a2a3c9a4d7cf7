import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { Checkpoints, pauseBytes } from "../../../../../src/features/sql/server/replica/Checkpoints.ts"

const now = { startImmediately: true }

describe("a long write-ahead log", () => {
  it.effect("makes new reads wait for the running ones and a checkpoint, once for each step of growth", () =>
    Effect.gen(function*() {
      const events: Array<string> = []
      const note = (event: string) => Effect.sync(() => void events.push(event))
      let bytes = pauseBytes - 1
      const checkpoints = new Checkpoints(() => bytes, note("checkpoint"))
      const read = checkpoints.around(note("read"))
      const end = yield* Deferred.make<void>()
      yield* Effect.forkChild(checkpoints.around(Effect.andThen(Deferred.await(end), note("slow"))), now)
      yield* read
      bytes++
      const waiting = [yield* Effect.forkChild(read, now), yield* Effect.forkChild(read, now)]
      yield* Deferred.succeed(end, undefined)
      yield* Fiber.joinAll(waiting)
      assert.deepEqual(events.splice(0), ["read", "slow", "checkpoint", "read", "read"])
      for (bytes of [2 * pauseBytes - 1, 2 * pauseBytes, 0, pauseBytes]) yield* read
      assert.deepEqual(events, ["read", "checkpoint", "read", "read", "checkpoint", "read"])
    }))

  it.effect("doesn't make reads wait for a writer that is busy", () =>
    Effect.gen(function*() {
      const read = yield* Effect.forkChild(
        new Checkpoints(() => pauseBytes, Effect.never).around(Effect.succeed(7)),
        now
      )
      yield* TestClock.adjust("2 seconds")
      assert.equal(yield* Fiber.join(read), 7)
    }))
})
