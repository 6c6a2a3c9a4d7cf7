import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { setTimeout as sleep } from "node:timers/promises"
import { serveInMemory } from "../../../src/promise.ts"
import { RealWork, unseen } from "../../../src/testing/cluster/real-work/RealWork.ts"
import * as Simulation from "../../../src/testing/Simulation.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

/** No detector sees this work. */
const hidden = Effect.callback<string>((resume) =>
  void unseen(() => setTimeout(() => resume(Effect.succeed("done")), 50))
)

/** Seems to take ten real seconds, which is more than detected work may take. */
const slow = async (): Promise<string> => {
  await sleep(20)
  const later = process.uptime() + 10
  using _ = vi.spyOn(process, "uptime").mockReturnValue(later)
  return await sleep(50, "done")
}

const inTime = Effect.forEach(
  [hidden, Effect.promise(slow), Effect.delay(hidden, 5)],
  (work) => Effect.map(Effect.timeout(TestCluster.realWork(work), 1), (result) => assert.strictEqual(result, "done")),
  { discard: true }
).pipe(Effect.orDie)

describe("named real work", { concurrent: false }, () => {
  it.effect("stops the clock of TestCluster.layer", () => Effect.provide(inTime, TestCluster.layer({ size: 1 })))

  it.effect("stops the clock of checkService", () =>
    Effect.gen(function*() {
      const ends: Array<Exit.Exit<void>> = []
      yield* Simulation.checkService(
        {
          world: () => ({}),
          layer: () => Layer.empty,
          request: () => ends.length > 0 ? Effect.void : Effect.map(Effect.exit(inTime), (end) => void ends.push(end)),
          rules: { holds: () => true }
        },
        { seeds: 1, size: 1, keep: [], faultyMs: 1000, settleMs: 3000 }
      )
      assert.deepStrictEqual(ends[0], Exit.void)
    }), { tags: "slow" })

  it.effect("slows whileTimePasses", () =>
    Effect.gen(function*() {
      yield* TestCluster.make({ size: 1, seed: 1 })
      using holdsClock = vi.spyOn(RealWork.prototype, "holdsClock")
      yield* TestCluster.whileTimePasses(TestCluster.realWork(hidden))
      assert.isTrue(holdsClock.mock.results[0]?.value)
    }))

  it.effect("frees the clock when it fails, is interrupted or outlasts its cluster", () =>
    Effect.gen(function*() {
      const endless = Effect.forkChild(TestCluster.realWork(Effect.never), { startImmediately: true })
      assert.strictEqual(yield* Effect.flip(TestCluster.realWork(Effect.fail("no"))), "no")
      yield* Fiber.interrupt(yield* endless)
      yield* TestClock.adjust("1 hour")
      yield* endless
    }).pipe(Effect.provide(TestCluster.layer({ size: 1 }))))

  it("keeps a job of serveInMemory within its time limit, without a warning", async () => {
    using warned = vi.spyOn(process, "emitWarning")
    await using titan = await serveInMemory({ size: 1 })
    const queue = titan.queue<string, string>("invoices")
    const { id } = await queue.add("march", { delay: "1min", timeLimit: "1min", attempts: 1, keep: "1d" })
    void queue.work(() => titan.realWork(slow))
    await titan.clock.advance("1h")
    assert.deepInclude(await queue.get(id), { state: "completed", result: "done" })
    assert.deepStrictEqual(warned.mock.calls, [])
  })

  it("passes on a rejection, and refuses a promise in place of a function", async () => {
    await using titan = await serveInMemory({ size: 1 })
    assert.strictEqual(await titan.realWork(() => Promise.reject(new Error("no"))).catch(String), "Error: no")
    assert.include(await titan.realWork<string>(Promise.resolve() as never).catch(String), "expected a function")
    await titan.clock.advance("1h")
  })
})
