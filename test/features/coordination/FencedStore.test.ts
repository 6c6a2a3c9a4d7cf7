/**
 * Writes under a lock whose lease ends during an outage.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as Semaphore from "../../../src/features/coordination/Semaphore.ts"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import * as PromiseLocks from "../../../src/promise/Locks.ts"
import * as Promises from "../../../src/promise/Runner.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { instanceOf } from "../../services/instanceOf.ts"
import { as, cuttable, outcomeOf, started } from "./programs.ts"

const { whileTimePasses } = TestCluster

describe("a write through the store of a lock", () => {
  const ways = {
    lock: (work: (held: Lock.Held) => Effect.Effect<void>) => Lock.withLock("report", work),
    election: (work: (held: Lock.Held) => Effect.Effect<void>) => Election.whileElected("report", work),
    semaphore: (work: (held: Lock.Held) => Effect.Effect<void>) => Semaphore.withPermits("report", { permits: 2 }, work)
  }

  it.effect.each(["lock", "election", "semaphore"] as const)(
    "fails with LockLost when the lease of the %s ends during an outage",
    (way) =>
      Effect.gen(function*() {
        const { cluster } = yield* started
        const { network, store } = cuttable(cluster.client)
        const errors: Array<unknown> = []
        const work = (held: Lock.Held) =>
          Effect.gen(function*() {
            // After the loss of a leadership, the program takes part again.
            if (errors.length > 0) return
            network.isCut = true
            while ((yield* held.remainingMs) > 2000) yield* Effect.sleep(100)
            for (const key of ["in flight", "late"]) errors.push(yield* Effect.flip(held.store.put(key, "")))
            network.isCut = false
          }).pipe(Effect.orDie, Effect.uninterruptible)
        yield* Effect.forkChild(as(store)(ways[way](work)))
        yield* TestClock.adjust("20 seconds")
        const [inFlight, late] = errors
        assert.deepInclude(inFlight, { _tag: "LockLost", reason: "NotRenewed", outcome: "unknown" })
        assert.deepInclude(late, { _tag: "LockLost", reason: "NotRenewed", outcome: "not-applied" })
      })
  )

  it.effect("rejects with LockLost when the lease ends during an outage, without Effect, too", () =>
    Effect.gen(function*() {
      const { cluster } = yield* started
      const { network, store } = cuttable(cluster.client)
      const context = Context.add(yield* Effect.context<never>(), KeyValueClient, store)
      const locks = PromiseLocks.make(Promises.make(ManagedRuntime.make(Layer.succeedContext(context))))
      const errors: Array<unknown> = []
      const ended = locks.lock("report", async ({ signal, store }) => {
        network.isCut = true
        await new Promise((resolve) => signal.addEventListener("abort", resolve))
        for (const key of ["in flight", "late"]) errors.push(await store.put(key, "").catch((error: unknown) => error))
        network.isCut = false
      }).catch((error: unknown) => error)
      assert.deepInclude(yield* whileTimePasses(Effect.promise(() => ended)), { _tag: "LockLost" })
      assert.deepInclude(errors[0], { _tag: "LockLost", outcome: "unknown" })
      assert.deepInclude(errors[1], { _tag: "LockLost", outcome: "not-applied" })
    }))

  it.effect("is possible beside reads if the program implements the store by a class", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const held = yield* whileTimePasses(as(instanceOf(program()))(Lock.acquire("report")))
      yield* whileTimePasses(held.store.put("result", "done"))
      assert.isTrue(Option.isSome(yield* whileTimePasses(held.store.get("result"))))
    }))

  it.effect("is applied during the grace period if the cluster answers again", () =>
    Effect.gen(function*() {
      const { cluster } = yield* started
      const { network, store } = cuttable(cluster.client)
      const held = yield* whileTimePasses(as(store)(Lock.acquire("report")))
      network.isCut = true
      yield* whileTimePasses(Effect.flip(held.lost))
      network.isCut = false
      assert.strictEqual(yield* whileTimePasses(outcomeOf(held.store.put("result", "done"))), "applied")
    }))
})
