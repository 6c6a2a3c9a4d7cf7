/**
 * A workflow that leaves its worker warns of the requests that it interrupts.
 *
 * @module-tag long/features
 */
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import { vi } from "vitest"
import * as Lock from "../../../../../../src/features/coordination/Lock.ts"
import { unwatched } from "../../../../../../src/services/time/WatchedClock.ts"
import { hour, read, simulated, start, type Task } from "../workflowJob.ts"

/** Starts a job, and collects the warnings in the worker's log and those that a test shows. */
const startWarning = Effect.fnUntraced(function*(handler: Parameters<typeof start>[0]) {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {})
  yield* Effect.addFinalizer(() => Effect.sync(() => warn.mockRestore()))
  const lines: Array<string> = []
  const started = yield* start(handler).pipe(
    Effect.provide(Logger.layer([Logger.map(Logger.formatJson, (line) => lines.push(line))])),
    Effect.provideService(References.MinimumLogLevel, "Warn")
  )
  const warnsOf = (text: string) => [lines, warn.mock.calls].map((all) => all.join().includes(text))
  return { ...started, warnsOf }
})

it.effect.each([[40_000, "Some", false], [90_000, "None", true]] as const)(
  "a request of %i ms that waits for a Deferred beside two waits gets its answer, or a warning",
  ([ms, result, warns]) =>
    simulated(Effect.gen(function*() {
      const { done, stateAfter, warnsOf } = yield* startWarning((job, step) => {
        const answered = Effect.flatMap(Deferred.make<void>(), (answer) =>
          Effect.andThen(
            unwatched(Effect.forkChild(Effect.delay(Deferred.succeed(answer, undefined), ms))),
            Deferred.await(answer)
          ))
        const request = Effect.timeoutOption(answered, 120_000)
        const check = Effect.flatMap(request, ({ _tag }) => step(_tag))
        return Effect.all([job.waitFor("paid"), job.waitFor("packed"), check], { concurrency: 3 })
      })
      assert.deepStrictEqual([yield* stateAfter(200_000), done], ["delayed", [result]])
      assert.deepStrictEqual(warnsOf("may then time out"), [warns, warns])
    }))
)

it.effect.each(
  [
    ["a request wins its race against waits", read, "answer"],
    ["a request under a lock wins its race against waits", Lock.withLock("order", () => read), "answer"],
    ["an effect that never ends lets the job leave, with a warning", Effect.never, "late"]
  ] as const
)(
  "%s",
  ([, request, winner]) =>
    simulated(Effect.gen(function*() {
      const { done, stateAfter, warnsOf } = yield* startWarning((job, step) => {
        const rivals = [Effect.as(request, "answer"), Effect.as(job.sleep("deadline", 120_000), "late")]
        return Effect.flatMap(Effect.raceAllFirst([...rivals, Effect.as(job.waitFor("cancel"), "cancel")]), step)
      })
      assert.deepStrictEqual([yield* stateAfter(200_000), done], ["completed", [winner]])
      assert.deepStrictEqual(warnsOf("loses any race"), [winner === "late", winner === "late"])
    }))
)

it.effect.each(["race", "callback", "timeout", "patched"] as const)(
  "a request that waits for a promise or a callback gets its answer after more than a minute: %s",
  (shape) =>
    simulated(Effect.gen(function*() {
      const answer = Promise.withResolvers<string>()
      const { done, stateAfter, warnsOf } = yield* startWarning((job, step) => {
        const request = Effect.tryPromise(() => answer.promise)
        const called = Effect.callback<string>((resume) => void answer.promise.then(Effect.succeed).then(resume))
        const nap = Effect.as(job.sleep("deadline", 120_000), "late")
        const timed = Effect.timeoutOrElse(request, { duration: 120_000, orElse: () => Effect.succeed("late") })
        const patch = Effect.andThen(Effect.promise(() => answer.promise), job.patched("answer"))
        const handlers: Record<typeof shape, Task> = {
          race: Effect.flatMap(Effect.raceFirst(request, nap), step),
          callback: Effect.flatMap(Effect.raceFirst(called, nap), step),
          timeout: Effect.all([job.waitFor("paid"), Effect.flatMap(timed, step)], { concurrency: 2 }),
          patched: Effect.flatMap(Effect.andThen(Effect.forkChild(nap), patch), (is) => step(is ? "answer" : "old"))
        }
        return handlers[shape]
      })
      assert.strictEqual(yield* stateAfter(90_000), "running")
      answer.resolve("answer")
      yield* stateAfter(5000)
      assert.deepStrictEqual([done, warnsOf("outside of steps")], [["answer"], [false, false]])
    }))
)

it.effect.each(["race", "forEach", "join", "lock", "locks", "reports"] as const)(
  "a job whose requests are in steps leaves without a warning of them: %s",
  (shape) =>
    simulated(Effect.gen(function*() {
      const { stateAfter, warnsOf } = yield* startWarning((job, step) => {
        const nap = (name: string) => job.sleep(name, hour)
        const handlers: Record<typeof shape, Task> = {
          race: Effect.raceAllFirst([Effect.andThen(step("ask", 3000), nap("a")), nap("b"), job.waitFor("cancel")]),
          forEach: Effect.forEach(["a", "b", "c"], nap, { concurrency: 2 }),
          join: Effect.flatMap(Effect.forkChild(nap("a")), (fiber) => Effect.andThen(step("pay"), Fiber.join(fiber))),
          lock: Lock.withLock("order", () => nap("a")),
          locks: Effect.forEach(["a", "b"], (name) => Lock.withLock(name, () => nap(name)), { concurrency: 2 }),
          reports: Effect.all([nap("a"), job.log("begun"), job.progress(1)], { concurrency: 3 })
        }
        return handlers[shape]
      })
      assert.strictEqual(yield* stateAfter(hour / 2), "delayed")
      assert.strictEqual(yield* stateAfter(3 * hour), "completed")
      assert.deepStrictEqual(warnsOf("outside of steps"), [false, false])
    }))
)
