/** The reads of a worker that has a job's history in its cache. */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { LeaderClock } from "../../../../../../src/features/queue/client/LeaderClock.ts"
import { QueueClient } from "../../../../../../src/features/queue/client/QueueClient.ts"
import { read } from "../../../../../../src/features/queue/client/steps/records/StepLookup.ts"
import { keysOf } from "../../../../../../src/features/queue/model/QueueKeys.ts"
import { whileTimePasses as run } from "../../../../../../src/testing/TestCluster.ts"
import { startQueuesWith } from "../../../QueueProcesses.ts"

it.effect("a cached history gets only new records, and is dropped once one has gone", () =>
  Effect.gen(function*() {
    const { store } = yield* startQueuesWith({ size: 1 })
    const keys = keysOf("jobs")
    const queue = yield* QueueClient.make(store, new LeaderClock(store, yield* Clock.Clock), keys.name)
    const put = (...paths: Array<string>) =>
      run(Effect.forEach(paths, (path) => store.put(keys.stepsOf("a") + path, "0 1")))
    yield* run(store.put(keys.job("a"), "1"))
    yield* put("step/z", "unread", "step/y")
    const first = yield* run(read(queue, "a"))
    yield* put("step/x")
    const second = yield* run(read(queue, "a", undefined, first))
    assert.deepStrictEqual([...second?.records.keys() ?? []], ["step/z", "step/y", "step/x"])
    assert.strictEqual(second?.records.get("step/z"), first?.records.get("step/z"))
    yield* Effect.andThen(run(store.delete(`${keys.stepsOf("a")}step/z`)), put("step/w"))
    const third = yield* run(read(queue, "a", undefined, second))
    assert.deepStrictEqual([...third?.records.keys() ?? []], ["step/y", "step/x", "step/w"])
  }))
