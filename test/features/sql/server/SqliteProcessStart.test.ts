/** A process of SQLite that stands still. */
import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { inProcess } from "../../../../src/features/sql/server/SqliteProcess.ts"
import { newPath } from "./rig.ts"

it.effect("a process that doesn't start in time fails its calls", () =>
  Effect.gen(function*() {
    const path = yield* newPath
    const host = inProcess(() => ({ role: "Writers", options: { path } }))
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] })
    yield* Effect.addFinalizer(() => Effect.andThen(host.stop, Effect.sync(() => vi.useRealTimers())))
    const call = yield* Effect.forkChild(Effect.flip(host.call("close", [])), { startImmediately: true })
    // The process is spawned in a microtask, and no answer can arrive before the next one.
    yield* Effect.promise(async () => vi.advanceTimersByTime(await Promise.resolve(10_000)))
    assert.include((yield* Fiber.join(call)).message, "did not start in time")
  }))
