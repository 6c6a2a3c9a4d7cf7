/** A service with a database, a queue and a mailer, for the tests of `Simulation.checkService`. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as SqlClient from "effect/sql/SqlClient"
import * as JobQueue from "../../src/features/queue/JobQueue.ts"
import * as SqlDriver from "../../src/features/sql/drivers/SqlDriver.ts"
import type * as Simulation from "../../src/testing/Simulation.ts"

interface World {
  readonly sent: Array<string>
}

class Shop extends Context.Service<Shop, {
  readonly signUp: (email: string) => Effect.Effect<void, unknown>
  readonly users: Effect.Effect<ReadonlyArray<{ readonly email: string }>, unknown>
}>()("test/Shop") {}

const makeShop = Effect.fnUntraced(function*({ sent }: World, isInJob: boolean) {
  const sql = yield* SqlClient.SqlClient
  const emails = yield* JobQueue.make({ name: "emails", payload: Schema.String })
  const send = (to: string) => Effect.andThen(Effect.log("sends", to), Effect.sync(() => void sent.push(to)))
  yield* Effect.forkScoped(emails.work(send))
  const signUp = Effect.fnUntraced(function*(email: string) {
    yield* sql.withTransaction(Effect.gen(function*() {
      yield* sql`insert into users (email) values (${email})`
      if (isInJob) yield* (yield* SqlDriver.transaction).add(emails, email)
    }))
    if (!isInJob) yield* send(email)
  }, Effect.provideService(SqlClient.SqlClient, sql))
  return { signUp, users: sql<{ email: string }>`select email from users` }
})

/** Without `isInJob`, the shop sends its email after the commit. */
export const shop = (isInJob: boolean): Simulation.Service<World, Shop> => ({
  databases: { shop: { migrations: { "1.sql": "create table users (email text primary key)" } } },
  world: () => ({ sent: [] }),
  layer: (world) => Layer.provide(Layer.effect(Shop, makeShop(world, isInJob)), SqlDriver.layer({ database: "shop" })),
  request: (_, { id }) => Shop.use(({ signUp }) => signUp(`user${id}`)),
  rules: {
    "every user gets an email": Effect.fnUntraced(function*({ sent }) {
      const lost = (yield* (yield* Shop).users).find(({ email }) => !sent.includes(email))
      return lost === undefined || `${lost.email} got none`
    })
  }
})
