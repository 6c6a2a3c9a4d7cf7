/** Runs a test with a `SqlClient` for a database that has the table `users`. */
import { it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as SqlClient from "effect/sql/SqlClient"
import * as Database from "../../../../src/features/sql/Database.ts"
import * as SqlDriver from "../../../../src/features/sql/drivers/SqlDriver.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

type Services = SqlClient.SqlClient | RaftClient | KeyValueClient.KeyValueClient | Scope.Scope

/** `shop` reaches the same database from outside of every transaction. */
export const test = <E>(
  title: string,
  body: (sql: SqlClient.SqlClient, shop: Database.Database) => Effect.Effect<unknown, E, Services>,
  options: Partial<SqlDriver.Options> = {}
) =>
  it.effect(title, () =>
    Effect.gen(function*() {
      const { client } = yield* TestCluster.make({ size: 1, seed: 1, databases: { shop: {} } })
      const shop = Database.make(client, "shop")
      const layer = Layer.merge(SqlDriver.layer({ database: "shop", ...options }), KeyValueClient.KeyValueClient.layer)
      yield* shop.migrate("create table users (id integer primary key, name text unique)").pipe(
        Effect.andThen(Effect.flatMap(SqlClient.SqlClient, (sql) => body(sql, shop))),
        Effect.provide(layer),
        Effect.provideService(RaftClient, client),
        TestCluster.whileTimePasses
      )
    }))
