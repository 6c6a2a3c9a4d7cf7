/** Starts a server in simulated time, for tests of steps with Effect. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../../../src/features/sql/Database.ts"
import * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../../src/testing/TestCluster.ts"

export const databases = { shop: { migrations: { "1_t": "create table t (n)" } } }

export const startWith = Effect.fnUntraced(function*(options: Partial<TestCluster.Options>) {
  const cluster = yield* TestCluster.make({ size: 1, seed: 1, ...options })
  const store = KeyValueClient.make(cluster.client)
  const making = JobQueue.make({ name: "jobs", payload: Schema.String, attempts: 1 })
  const jobs = yield* Effect.provideService(making, KeyValueClient.KeyValueClient, store)
  const seen: Array<unknown> = []
  const note = (value: unknown) => Effect.sync(() => seen.push(value))
  return { cluster, store, jobs, seen, note, shop: Database.make(cluster.client, "shop") }
})

export const start = startWith({})
