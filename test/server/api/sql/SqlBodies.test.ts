import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as SqlBodies from "../../../../src/server/api/sql/SqlBodies.ts"

const large = Stream.make(Buffer.from(JSON.stringify("x".repeat(2 << 20))))

const send = (stream: Stream.Stream<Uint8Array>) =>
  SqlBodies.read({ headers: { "transfer-encoding": "chunked" }, stream } as never).pipe(
    Effect.map(({ _tag }) => _tag),
    Effect.scoped,
    Effect.forkChild({ startImmediately: true })
  )

it.effect("a large body waits for room for a limited time, and a small one passes", () =>
  Effect.gen(function*() {
    const unfinished = yield* Effect.forEach([1, 2], () => send(Stream.concat(large, Stream.never)))
    const refused = yield* send(large)
    assert.strictEqual(yield* Fiber.join(yield* send(Stream.make(Buffer.from("{}")))), "Read")
    yield* TestClock.adjust(10_000)
    assert.strictEqual(yield* Fiber.join(refused), "NoRoom")
    const waiting = yield* send(large)
    yield* Fiber.interruptAll(unfinished)
    assert.strictEqual(yield* Fiber.join(waiting), "Read")
  }))
