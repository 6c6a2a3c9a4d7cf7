import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import { untilAnswered, waitWarning } from "../../../src/services/retries/Retry.ts"

it.effect.each(
  [
    ["a missing leader is retried, with one warning a minute", { _tag: "NoLeader" }, "answered", 2],
    ["a node's refusal is retried without a warning", { _tag: "NotLeader" }, "answered", 0],
    ["a full disk is retried", { _tag: "DiskFull" }, "answered", 2],
    ["a full store is final", { _tag: "DiskFull", isStoreFull: true }, "failed", 0],
    ["an error that is not transient is final", { _tag: "TooLarge" }, "failed", 0]
  ] as const
)("%s", ([, error, outcome, warnings]) =>
  Effect.gen(function*() {
    const lines: Array<string> = []
    const request = Effect.clockWith((clock) =>
      clock.currentTimeMillisUnsafe() < 90_000 ? Effect.fail({ ...error, message: "why" }) : Effect.succeed("answered")
    )
    const asking = yield* untilAnswered(request, waitWarning("a watch")).pipe(
      Effect.orElseSucceed(() => "failed"),
      Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])),
      Effect.forkChild
    )
    yield* TestClock.adjust("100 seconds")
    assert.strictEqual(yield* Fiber.join(asking), outcome)
    assert.deepStrictEqual(
      lines,
      Array.from({ length: warnings }, () => "a watch waits until the cluster answers: why")
    )
  }))
