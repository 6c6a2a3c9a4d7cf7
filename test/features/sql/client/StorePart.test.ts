import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { StorePart, toStorePart } from "../../../../src/features/sql/client/StorePart.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import * as Client from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

it.effect("a rollback takes back the operations since its mark, and keeps the conditions", () =>
  Effect.gen(function*() {
    const part = new StorePart()
    const expected = new StorePart()
    assert.isUndefined(part.command())
    part.include(yield* toStorePart(Txn.all(Txn.put("kept", ""))))
    const mark = part.mark()
    part.include(yield* toStorePart(Txn.if(Txn.exists("open")).then(Txn.put("dropped", ""))))
    part.rollbackTo(mark)
    expected.include(yield* toStorePart(Txn.if(Txn.exists("open")).then(Txn.put("kept", ""))))
    assert.deepEqual(part.command(), expected.command())
  }))

it.effect("a transaction adds 1,000 jobs with any options, and a repeated id once", () =>
  Effect.gen(function*() {
    const { client } = yield* TestCluster.make({ size: 1, seed: 1, databases: { shop: {} } })
    const adding = Effect.gen(function*() {
      const queues = yield* Effect.forEach(["emails", "invoices"], (name) => JobQueue.make({ name }))
      const optionsOf = (i: number) => ({ id: `job-${i}`, priority: i % 5, ...(i % 3 === 0 && { group: `g${i % 7}` }) })
      const numbers = [...Array.from({ length: 500 }, (_, i) => i), 7]
      yield* Database.make(client, "shop").transaction((tx) =>
        Effect.all(
          queues.flatMap((queue) => numbers.map((i) => tx.add(queue, "x".repeat(200), optionsOf(i)))),
          { concurrency: "unbounded" }
        )
      )
      for (const queue of queues) assert.strictEqual((yield* queue.counts).waiting, 500)
    })
    yield* Effect.provideService(TestCluster.whileTimePasses(adding), Client.KeyValueClient, Client.make(client))
  }), { tags: "slow" })
