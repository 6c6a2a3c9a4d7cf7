/** Jobs that other programs have added, in `PersistedQueue` and in lists. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { keysOf } from "../../../src/features/queue/model/QueueKeys.ts"
import { whileTimePasses as run } from "../../../src/testing/TestCluster.ts"
import { inBackground, queueOver, startCluster } from "./QueueProcesses.ts"

it.effect("take obeys the attempts and the backoff of a job", () =>
  Effect.gen(function*() {
    const { cluster, program } = yield* startCluster(1, { size: 1 })
    const jobs = yield* queueOver(cluster.client)
    const texts = yield* (yield* program).texts({ maxAttempts: 2 })
    yield* run(jobs.add("a", { id: "once", attempts: 1 }))
    yield* run(jobs.add("b", { id: "slowly", attempts: 3, backoff: "3 seconds" }))
    yield* inBackground(Effect.forever(Effect.ignore(texts.take(() => Effect.fail("broken")))))
    yield* TestClock.adjust("5 seconds")
    const get = (id: string) => Effect.map(run(jobs.get(id)), Option.getOrThrow)
    assert.include((yield* get("once")).error, "broken")
    assert.deepInclude(yield* get("slowly"), { state: "delayed", attempts: 2 })
  }))

it.effect("a list has a job whose payload is no JSON", () =>
  Effect.gen(function*() {
    const { cluster, store } = yield* startCluster(1, { size: 1 })
    const jobs = yield* queueOver(cluster.client)
    yield* run(Effect.all([jobs.add("a", { id: "a" }), jobs.add("b"), store.put(keysOf("jobs").job("a"), "{")]))
    const payloads = (yield* run(Stream.runCollect(jobs.jobs("waiting")))).map(({ payload }) => payload)
    assert.deepStrictEqual(payloads, [undefined, "b"])
  }))
