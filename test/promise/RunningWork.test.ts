import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { RunningWork } from "../../src/promise/RunningWork.ts"
import { latch } from "../features/coordination/promiseClients.ts"

it.effect("names the work that close waits for after a second, and the work that it aborts", () =>
  Effect.gen(function*() {
    const workload = new RunningWork()
    const job = latch()
    void workload.run({ kind: "lock", name: "report" }, undefined, () => new Promise(() => {}))
    const worker = workload.run({ kind: "jobs of queue", name: "emails" }, undefined, () => job.promise)
    const lines: Array<string> = []
    const finishing = yield* Effect.forkChild(workload.finish(30_000, (line) => lines.push(line)))
    yield* TestClock.adjust(999)
    assert.isEmpty(lines)
    yield* TestClock.adjust(1)
    assert.match(lines.join(), /^close waits up to 30s for lock "report", jobs of queue "emails";/)
    job.resolve()
    yield* Effect.promise(() => worker)
    yield* TestClock.adjust(29_000)
    yield* Fiber.join(finishing)
    assert.deepStrictEqual(lines.slice(1), ["close aborts the work that has not finished within 30s: lock \"report\""])
  }))

it.effect("doesn't advise to stop at titan.closing while it waits only for jobs", () =>
  Effect.gen(function*() {
    const workload = new RunningWork()
    void workload.run(
      { kind: "jobs of queue", name: "emails", isLasting: true },
      undefined,
      () => new Promise(() => {})
    )
    const lines: Array<string> = []
    yield* Effect.forkChild(workload.finish(30_000, (line) => lines.push(line)))
    yield* TestClock.adjust(1000)
    assert.deepStrictEqual(lines, ["close waits up to 30s for jobs of queue \"emails\""])
  }))

it.effect("logs nothing without running work", () => new RunningWork().finish(30_000, assert.fail))

it("aborts running work and later work, but keeps nothing of work that has ended", async () => {
  const workload = new RunningWork()
  const signals: Array<AbortSignal> = []
  const run = (result: Promise<void>) =>
    workload.run({ kind: "lock", name: "report" }, undefined, (signal) => {
      signals.push(signal)
      return result
    })
  await run(Promise.resolve())
  void run(new Promise(() => {}))
  workload.abort()
  await run(Promise.resolve())
  assert.deepStrictEqual(signals.map(({ reason }) => reason?._tag), [undefined, "Closed", "Closed"])
})
