/**
 * Finds a job by its id.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import { JobIndex } from "../../../../src/layers/kv/store/JobIndex.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { queueOver, startCluster } from "../../../features/queue/QueueProcesses.ts"

it.effect("a client finds, starts and removes one of many jobs without reading the others", () =>
  Effect.gen(function*() {
    const { cluster } = yield* startCluster(1, { size: 1 })
    let bytes = 0
    const queue = yield* queueOver({
      ...cluster.client,
      read: (query, options) =>
        Effect.tap(cluster.client.read(query, options), ({ length }) => Effect.succeed(bytes += length))
    })
    const add = (i: number) =>
      queue.add("a", { id: `é/${i}`, ...(i % 2 === 0 ? { delay: "1 day" } : { group: "g/h" }) })
    yield* whileTimePasses(Effect.all(Array.from({ length: 600 }, (_, i) => add(i)), { concurrency: "unbounded" }))
    bytes = 0
    yield* whileTimePasses(queue.retry("é/596"))
    for (const id of ["é/596", "é/598", "é/599"]) {
      yield* whileTimePasses(queue.remove(id))
      assert.isTrue(Option.isNone(yield* whileTimePasses(queue.get(id))))
    }
    assert.isBelow(bytes, 2000)
    assert.deepInclude(yield* whileTimePasses(queue.counts), { delayed: 298, waiting: 299 })
  }))

it("the leader checks a log after a removal, but not after a completion", () => {
  const index = new JobIndex()
  const keys = keysOf("jobs")
  index.note(keys.log("failed"), 0, 1)
  index.takeNews()
  index.note(keys.job("removed"), 1, 0)
  index.isWorking = true
  index.note(keys.job("completed"), 1, 0)
  assert.deepStrictEqual(index.takeNews().changed, [keys.log("removed")])
})
