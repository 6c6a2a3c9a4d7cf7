import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as SqlClient from "effect/sql/SqlClient"
import * as SqlDriver from "../../../../src/features/sql/drivers/SqlDriver.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

it.effect("a SQL transaction passes a decorator of propose", () =>
  Effect.gen(function*() {
    const { client } = yield* TestCluster.make({ size: 1, seed: 1, databases: { shop: {} } })
    let seen = 0
    const propose = (command: Uint8Array) => Effect.tap(client.propose(command), Effect.sync(() => seen++))
    yield* Effect.flatMap(SqlClient.SqlClient, (sql) => sql.withTransaction(sql`create table a (b)`)).pipe(
      Effect.provide(SqlDriver.layer({ database: "shop" })),
      Effect.provideService(RaftClient, { ...client, propose }),
      TestCluster.whileTimePasses
    )
    assert.strictEqual(seen, 3)
  }))
