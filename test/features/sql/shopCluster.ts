/** A cluster in memory with the database `shop`. Its clock passes while a test runs. */
import { it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as Nesting from "../../../src/features/sql/client/Nesting.ts"
import * as Database from "../../../src/features/sql/Database.ts"
import * as Client from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

export interface Shop {
  readonly cluster: TestCluster.TestCluster
  readonly shop: Database.Database
  readonly store: Client.Service
  /** The leader at the beginning. */
  readonly leader: string
  readonly items: Effect.Effect<Array<unknown>, Database.SqlFailure>
}

export const order = "insert into orders (item) values (?)"

export const shopTest = (
  title: string,
  body: (shop: Shop) => Effect.Effect<unknown, unknown, Scope.Scope>,
  { isSlow = false, ...options }: Partial<TestCluster.Options> & { readonly isSlow?: boolean } = {}
): void =>
  it.effect(title, () =>
    Effect.gen(function*() {
      const databases = options.stateMachine === undefined && { databases: { shop: {} } }
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...databases, ...options })
      const shop = Database.make(cluster.client, "shop")
      const store = Client.make(cluster.client)
      const items = Effect.map(shop.all("select item from orders order by id"), (rows) => rows.map(({ item }) => item))
      yield* TestCluster.whileTimePasses(Effect.gen(function*() {
        yield* shop.migrate("create table orders (id integer primary key, item)")
        yield* body({ cluster, shop, store, items, leader: String(yield* cluster.leader) })
      }))
    }), isSlow ? { tags: "slow" } : {})

/** Returns the time that has passed on the test's clock, in milliseconds. */
export const timeOf = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<number, E, R> =>
  Effect.flatMap(
    Clock.currentTimeMillis,
    (fromMs) => Effect.andThen(effect, Effect.map(Clock.currentTimeMillis, (toMs) => toMs - fromMs))
  )

/** Runs an effect as unrelated code would, outside of the caller's transactions. */
export const elsewhere = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.flatMap(Effect.forkChild(Nesting.within(effect, []), { startImmediately: true }), Fiber.join)

export const upTo = (count: number): Array<number> => Array.from({ length: count }, (_, i) => i + 1)
