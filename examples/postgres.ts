import { Effect, Schedule, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { Election } from "titan-raft"

/** A later leader has written, so the database refuses this one. */
export class Replaced extends Schema.TaggedError<Replaced>()("Replaced", { token: Schema.Int }) {}

export const createTables = Effect.gen(function*() {
  const sql = yield* SqlClient.SqlClient
  yield* sql`CREATE TABLE IF NOT EXISTS leaders (election text PRIMARY KEY, token bigint NOT NULL)`
  yield* sql`CREATE TABLE IF NOT EXISTS prices (item text PRIMARY KEY, cents int NOT NULL)`
})

/**
 * Runs statements in one transaction, unless a leader with a higher token has already done so. The
 * first statement locks the row of the election until the transaction ends. Other leaders wait for
 * it, and then compare their tokens with the new one.
 */
export const fenced = Effect.fnUntraced(function*<A, E, R>(
  { name, token }: { readonly name: string; readonly token: number },
  statements: Effect.Effect<A, E, R>
) {
  const sql = yield* SqlClient.SqlClient
  const claim = sql`
    INSERT INTO leaders (election, token) VALUES (${name}, ${token})
    ON CONFLICT (election) DO UPDATE SET token = excluded.token WHERE leaders.token <= excluded.token
    RETURNING token`
  const refuseIfReplaced = Effect.filterOrFail(claim, (rows) => rows.length > 0, () => new Replaced({ token }))
  return yield* sql.withTransaction(Effect.andThen(refuseIfReplaced, statements))
})

/**
 * Asks for the present price and saves it. If the program is paused in between, another leader may
 * have saved a newer price. Then this one is refused.
 */
export const copyPrice = Effect.fnUntraced(function*<E, R>(
  leader: { readonly name: string; readonly token: number },
  item: string,
  ask: Effect.Effect<number, E, R>
) {
  const sql = yield* SqlClient.SqlClient
  const cents = yield* ask
  const save = sql`
    INSERT INTO prices (item, cents) VALUES (${item}, ${cents})
    ON CONFLICT (item) DO UPDATE SET cents = excluded.cents`
  yield* fenced(leader, save)
})

/** Every server calls this function, and the leader copies the price once a minute. */
export const copyPrices = <E, R>(item: string, ask: Effect.Effect<number, E, R>) =>
  Election.whileElected("prices", (leader) =>
    copyPrice(leader, item, ask).pipe(
      Effect.ignore({ log: true }),
      Effect.repeat(Schedule.spaced("1 minute"))
    ))
