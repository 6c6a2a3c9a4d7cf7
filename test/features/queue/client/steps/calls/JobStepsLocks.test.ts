/** Jobs of Effect programs that wait while they hold a lock. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Lock from "../../../../../../src/features/coordination/Lock.ts"
import { KeyValueClient } from "../../../../../../src/layers/kv/KeyValueClient.ts"
import { whileTimePasses as run } from "../../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueuesWith } from "../../../QueueProcesses.ts"

it.effect("a wait releases the lock around it, and the next run takes it again", () =>
  Effect.gen(function*() {
    const { queue, store } = yield* startQueuesWith({ size: 1 })
    const jobs = yield* queue()
    const onStore = Effect.provideService(KeyValueClient, store)
    const holders = Effect.map(onStore(Lock.list("account")), ({ holders }) => `${holders.length}`)
    yield* inBackground(
      jobs.workflow((_, job) =>
        onStore(Lock.withLock("account", () => Effect.andThen(job.sleep("settle", "1 minute"), holders)))
      )
    )
    yield* run(jobs.add("", { id: "a" }))
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual([(yield* run(jobs.counts)).delayed, yield* run(holders)], [1, "0"])
    yield* TestClock.adjust("1 minute")
    assert.strictEqual(yield* run(jobs.result("a")), "1")
  }))

it.effect("a job leaves no lock behind that a step has acquired, or that has lost a race", () =>
  Effect.gen(function*() {
    const { queue, store } = yield* startQueuesWith({ size: 1 })
    const jobs = yield* queue()
    const onStore = Effect.provideService(KeyValueClient, store)
    yield* inBackground(jobs.workflow((_, job) =>
      Effect.gen(function*() {
        yield* job.step("take", Effect.asVoid(Lock.acquire("kept")))
        yield* Effect.raceFirst(Lock.withLock("loser", () => job.waitFor("reply")), job.sleep("deadline", "10 seconds"))
        return "done"
      }).pipe(Effect.scoped, onStore)
    ))
    yield* run(jobs.add("", { id: "a" }))
    yield* TestClock.adjust("20 seconds")
    assert.strictEqual(yield* run(jobs.result("a")), "done")
    for (const name of ["kept", "loser"]) assert.isEmpty((yield* run(onStore(Lock.list(name)))).holders)
  }))
