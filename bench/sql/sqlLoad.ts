/**
 * The load of `sql.ts` on Titan or PostgreSQL. `Setup`, as JSON in the first argument, names the
 * system. A process that is a server of Titan puts the load on its own file.
 */
import * as PgClient from "@effect/sql-pg/PgClient"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as References from "effect/References"
import { SqlClient } from "effect/sql/SqlClient"
import { Database, RaftClientHttp, Server } from "titan-raft"
import * as Rounds from "../harness/rounds.ts"

export type Setup =
  | { readonly postgres: string }
  | { readonly endpoints: ReadonlyArray<string> }
  | { readonly id: string; readonly peers: Readonly<Record<string, string>>; readonly directory: string }

export type Operation = "insert" | "update" | "transaction" | "hot" | "select" | "range" | "local"

/** With `schema`, the round only creates the tables. */
export type Round = Rounds.Timing & { readonly operation: Operation; readonly schema?: string }

type Run = (sql: string, values: Array<number | string>) => Effect.Effect<ReadonlyArray<object>, unknown>

interface System {
  readonly run: Run
  readonly runLocally: Run
  /** Without it, transactions on one row would lose updates in PostgreSQL. */
  readonly locking: string
  readonly script: (sql: string) => Effect.Effect<unknown, unknown>
  readonly transaction: (body: (run: Run) => Effect.Effect<unknown, unknown>) => Effect.Effect<unknown, unknown>
}

const note = "x".repeat(100)
const byId = "select id, balance, note from accounts where id = ?"

const perform = ({ locking, run, runLocally, transaction }: System, operation: Operation) => {
  const id = operation === "hot" ? 1 : 1 + Math.floor(Math.random() * 10_000)
  switch (operation) {
    case "insert":
      return run("insert into orders (account, note) values (?, ?)", [id, note])
    case "update":
      return run("update accounts set balance = balance + 1 where id = ?", [id])
    case "transaction":
    case "hot":
      return transaction((within) =>
        Effect.flatMap(
          within(`select balance from accounts where id = ?${operation === "hot" ? locking : ""}`, [id]),
          ([row = {}]) => within("update accounts set balance = ? where id = ?", [Reflect.get(row, "balance") + 1, id])
        )
      )
    case "select":
      return run(byId, [id])
    case "range":
      return run("select id, balance, note from accounts where id >= ? order by id limit 10", [id])
    case "local":
      return runLocally(byId, [id])
  }
}

const titan = Effect.map(Database.named("bench"), (database): System => ({
  run: (sql, values) => database.all(sql, values),
  runLocally: (sql, values) => database.all(sql, values, { consistency: "stale" }),
  locking: "",
  script: (sql) => Effect.retry(database.migrate(sql), { while: ({ outcome }) => outcome === "not-applied", times: 5 }),
  transaction: (body) => database.transaction((tx) => body((sql, values) => tx.all(sql, values)))
}))

const postgres = Effect.map(SqlClient, (client): System => {
  const texts = new Map<string, string>()
  const run: Run = (sql, values) => {
    let n = 0
    if (!texts.has(sql)) texts.set(sql, sql.replaceAll("?", () => `$${++n}`))
    return client.unsafe(texts.get(sql) ?? sql, values)
  }
  return {
    run,
    runLocally: run,
    locking: " for update",
    script: (sql) => Effect.forEach(sql.split(";"), (one) => client.unsafe(one.replace("id integer", "id serial"))),
    transaction: (body) => client.withTransaction(body(run))
  }
})

const answer = (system: System) =>
  Rounds.answer((round: Round) =>
    Effect.andThen(
      round.schema === undefined ? Effect.void : system.script(round.schema),
      Rounds.measure(round, () => perform(system, round.operation))
    )
  )

const setup: Setup = JSON.parse(process.argv[2] ?? "")

const program: Effect.Effect<void, unknown> = "postgres" in setup
  // The server's default allows 100 connections.
  ? Effect.provide(
    Effect.flatMap(postgres, answer),
    PgClient.layer({ url: Redacted.make(setup.postgres), maxConnections: 90 })
  )
  : "endpoints" in setup
  ? Effect.provide(Effect.flatMap(titan, answer), RaftClientHttp.layer(setup))
  : Effect.provide(Effect.flatMap(titan, answer), Server.layer({ ...setup, databases: { bench: {} } }))

await Effect.runPromise(Effect.provideService(program, References.MinimumLogLevel, "Error"))
