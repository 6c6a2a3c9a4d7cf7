/**
 * Provides Effect's `SqlClient` for a database of the cluster, so that `SqlModel`, `SqlSchema`,
 * `SqlResolver`, `Migrator` and programs for Effect's other SQLite drivers run on Titan.
 *
 * @since 0.2.0
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Reactivity from "effect/reactivity/Reactivity"
import * as SqlClient from "effect/sql/SqlClient"
import type { Connection } from "effect/sql/SqlConnection"
import type { SqlError } from "effect/sql/SqlError"
import * as Statement from "effect/sql/Statement"
import * as Stream from "effect/Stream"
import { malformed } from "../../../layers/kv/client/StoreAccess.ts"
import { layerPer } from "../../../services/composition/LayerPerService.ts"
import { SettingsError } from "../../../services/errors/RaftErrors.ts"
import * as KnownOptions from "../../../services/options/KnownOptions.ts"
import { RaftClient } from "../../../services/RaftClient.ts"
import * as Nesting from "../client/Nesting.ts"
import * as StatementSpans from "../client/StatementSpans.ts"
import { beginAs, type Mode } from "../client/Transactions.ts"
import * as Database from "../Database.ts"
import { nameProblem } from "../model/Limits.ts"
import { toRow } from "../model/Rows.ts"
import { toSqlError } from "./SqlErrors.ts"

/**
 * Options for a `SqlClient`.
 *
 * @category options
 * @since 0.2.0
 */
export interface Options {
  /** The name of the database in the servers' option `databases`. */
  readonly database: string
  /** Changes the names of columns in results, such as `String.snakeToCamel`. */
  readonly transformResultNames?: ((name: string) => string) | undefined
  /** Changes the names in statements, such as `String.camelToSnake`. */
  readonly transformQueryNames?: ((name: string) => string) | undefined
  /** Further attributes for the spans of statements. */
  readonly spanAttributes?: Readonly<Record<string, unknown>> | undefined
}

const names = { database: true, transformResultNames: true, transformQueryNames: true, spanAttributes: true } as const

const listsOf = ({ columns, rows, wholeReals }: Database.Result, isSafe: boolean): Database.Result["rows"] => {
  if (!isSafe) return rows
  const reals = new Set(wholeReals)
  return rows.map((row, i) =>
    row.map((one, j) => Number.isSafeInteger(one) && !reals.has(i * columns.length + j) ? BigInt(one as number) : one)
  )
}

const rowsOf = (result: Database.Result, isSafe: boolean): ReadonlyArray<Database.Row> =>
  listsOf(result, isSafe).map((row) => toRow(result.columns, row))

const rawOf = (result: Database.Result, isSafe: boolean): unknown =>
  result.columns.length > 0 ? rowsOf(result, isSafe) : {
    changes: isSafe ? BigInt(result.changes) : result.changes,
    // This is a getter, because once the program reads the rowid, a replay of the transaction must
    // produce the same one, or it has a conflict.
    get lastInsertRowid() {
      return isSafe ? BigInt(result.lastInsertRowid) : result.lastInsertRowid
    }
  }

/**
 * Runs `request`, and converts its result with `read`. `isSafe` is the caller's setting
 * `SqlClient.SafeIntegers`, which asks for integers as `bigint`.
 */
const reading = <A, B>(
  request: Effect.Effect<A, Database.SqlFailure>,
  read: (result: A, isSafe: boolean) => B
): Effect.Effect<B, SqlError> =>
  Effect.withFiber((fiber) =>
    Effect.mapBoth(request, {
      onFailure: toSqlError("execute"),
      onSuccess: (result) => read(result, fiber.getRef(SqlClient.SafeIntegers))
    })
  )

const connectionOf = (on: Pick<Database.Statements<never>, "execute">): Connection => {
  const send = (sql: string, values: ReadonlyArray<unknown>) => on.execute(sql, values as Database.Values)
  const execute: Connection["execute"] = (sql, values, transform) =>
    reading(send(sql, values), (result, isSafe) => transform?.(rowsOf(result, isSafe)) ?? rowsOf(result, isSafe))
  const executeValues: Connection["executeValues"] = (sql, values) => reading(send(sql, values), listsOf)
  return {
    execute,
    executeUnprepared: execute,
    executeValues,
    executeValuesUnprepared: executeValues,
    executeRaw: (sql, values) => reading(send(sql, values), rawOf),
    executeStream: (sql, values, transform) => Stream.fromIterableEffect(execute(sql, values, transform))
  }
}

/** The connection for statements outside of transactions. It sends a batch as one command. */
const plainOf = (database: Database.Database): Connection => ({
  ...connectionOf(database),
  executeBatch: (statements) =>
    reading(
      database.batch(statements.map(([sql, values]) => ({ sql, values: values as Database.Values }))),
      (results, isSafe) => results.map((result) => rowsOf(result, isSafe))
    )
})

/** The connection of a transaction. */
interface InTransaction extends Connection {
  readonly titan: Database.OpenTransaction
  /** The savepoints of the nested transactions, by depth. */
  readonly savepoints: Map<number, Database.Savepoint>
}

/** Matches the values of `SqlClient.BeginTransaction` with which SQLite takes no lock. */
const deferredBegin = /^\s*begin(?:\s+deferred)?(?:\s+transaction)?[\s;]*$/i

const modeOf = (begin: string = ""): Mode =>
  /\bread\s*only\b/i.test(begin) ? "Snapshot" : deferredBegin.test(begin) ? "Reserved" : "Locked"

type Key = SqlClient.SqlClient["transactionService"]

/** The key under which the innermost `withTransaction` of this driver keeps its connection. */
const Innermost = Context.Reference<Key | undefined>("titan/sql/SqlDriver/Innermost", { defaultValue: () => undefined })

const withTransactionOf = (
  database: Database.Database,
  { transactionService }: SqlClient.SqlClient,
  spanAttributes: ReadonlyArray<readonly [string, unknown]>
): SqlClient.SqlClient["withTransaction"] => {
  // Effect's implementation keeps track of nesting, spans, `afterCommit` and reactivity.
  const withTransaction = SqlClient.makeWithTransaction<SqlClient.TransactionConnection, InTransaction>({
    transactionService: transactionService as never,
    spanAttributes,
    // Wait for the lock here and not in `begin`, because only this step can be interrupted. When
    // its scope closes, the finalizer rolls back unless the transaction has committed.
    acquireConnection: Effect.fnUntraced(function*(restore) {
      const titan = yield* restore(beginAs(database, modeOf(yield* SqlClient.BeginTransaction)))
      yield* Effect.addFinalizer(() => titan.rollback)
      return { ...connectionOf(titan), titan, savepoints: new Map() }
    }),
    begin: () => Effect.void,
    commit: ({ titan }) => Effect.mapError(titan.commit, toSqlError("commit")),
    rollback: () => Effect.void,
    savepoint: ({ savepoints, titan }, depth) =>
      Effect.mapBoth(titan.savepoint, {
        onFailure: toSqlError("savepoint"),
        onSuccess: (savepoint) => void savepoints.set(depth, savepoint)
      }),
    rollbackSavepoint: ({ savepoints }, depth) =>
      (savepoints.get(depth)?.rollback ?? Effect.void).pipe(
        // Ignore a conflict, which Effect would turn into a defect. It isn't lost, because all
        // later statements and the commit fail with it.
        Effect.catchIf((error) => error._tag === "DatabaseError" && error.reason === "Conflict", () => Effect.void),
        Effect.mapError(toSqlError("rollback"))
      )
  })
  const enclose = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
    Effect.withFiber((fiber) => {
      const { titan } = Context.getUnsafe(fiber.context, transactionService)[0] as InTransaction
      return Effect.provideService(effect, Nesting.Enclosing, Nesting.inside(fiber.getRef(Nesting.Enclosing), titan))
    })
  return (effect) => Effect.provideService(withTransaction(enclose(effect)), Innermost, transactionService)
}

const make = Effect.fnUntraced(function*(options: Options) {
  const message = typeof options !== "object" || options === null
    ? "the options of SqlDriver.layer must be an object, such as { database: \"shop\" }"
    : KnownOptions.problem(options, names, "SqlDriver.layer") ?? nameProblem(options.database)
  if (message !== undefined) return yield* new SettingsError({ message })
  const database = StatementSpans.remove(yield* Database.named(options.database))
  const { transformQueryNames, transformResultNames } = options
  const attributes = { "db.system.name": "sqlite", "db.namespace": database.name, ...options.spanAttributes }
  const spanAttributes = Object.entries(attributes)
  const client = yield* SqlClient.make({
    driver: "titan",
    acquirer: Effect.succeed(plainOf(database)),
    compiler: Statement.makeCompilerSqlite(transformQueryNames),
    transformRows: transformResultNames && Statement.defaultTransforms(transformResultNames).array,
    spanAttributes
  })
  return Object.assign(client, { withTransaction: withTransactionOf(database, client, spanAttributes) })
})

/**
 * Provides `SqlClient` for a database of the servers.
 *
 * **Details**
 *
 * `withTransaction` waits for the write lock, and runs its effect once. Other writes wait for its
 * end, so provide `SqlClient.BeginTransaction` as `"BEGIN READ ONLY"` if it only reads.
 *
 * The `reason.cause` of a `SqlError` is the error of Titan.
 *
 * The client obeys `SqlClient.SafeIntegers`. Several programs may run the `Migrator` at once.
 *
 * | `reason` | cause | `isRetryable` |
 * | --- | --- | --- |
 * | `UniqueViolation` | a unique index | no |
 * | `ConstraintError` | another constraint, a primary key, or a false condition of `require` | no |
 * | `SqlSyntaxError` | a mistake in the text, or a missing table or column | no |
 * | `AuthorizationError` | a statement that Titan refuses | no |
 * | `AuthenticationError` | a token that the servers refuse | no |
 * | `SerializationError` | a conflict | yes |
 * | `StatementTimeoutError` | the time limit of statements | yes |
 * | `ConnectionError` | no leader, no answer in time, or overload; nothing was applied | yes |
 * | `UnknownError` | all others, including writes whose outcome is unknown | no |
 *
 * **Example** (Counting orders)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { SqlClient } from "effect/sql"
 * import { SqlDriver } from "titan-raft"
 *
 * const count = Effect.gen(function*() {
 *   const sql = yield* SqlClient.SqlClient
 *   return yield* sql<{ orders: number }>`select count(*) as orders from orders`
 * }).pipe(Effect.provide(SqlDriver.layer({ database: "shop" })))
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layer = (options: Options): Layer.Layer<SqlClient.SqlClient, SettingsError, RaftClient> =>
  layerPer(RaftClient, () => Layer.effect(SqlClient.SqlClient, make(options)).pipe(Layer.provide(Reactivity.layer)))

const outside = "SqlDriver.transaction needs a transaction; use it within sql.withTransaction of SqlDriver.layer"

/**
 * Returns Titan's transaction for the surrounding `withTransaction`, to which you can also add jobs
 * and keys. Fails outside of `withTransaction`.
 *
 * **Details**
 *
 * It requires no service. If several clients have transactions open, it returns the transaction of
 * the `SqlClient` in the context. If that client has none, it returns the innermost transaction.
 *
 * **Example** (Adding an order together with its job)
 *
 * ```ts
 * import { Effect, Schema } from "effect"
 * import { SqlClient } from "effect/sql"
 * import { JobQueue, SqlDriver } from "titan-raft"
 *
 * const order = Effect.gen(function*() {
 *   const sql = yield* SqlClient.SqlClient
 *   const emails = yield* JobQueue.make({ name: "emails", payload: Schema.String })
 *   yield* sql.withTransaction(Effect.gen(function*() {
 *     yield* sql`insert into orders (item) values (${"tea"})`
 *     const tx = yield* SqlDriver.transaction
 *     yield* tx.add(emails, "ada@example.org")
 *   }))
 * })
 * ```
 *
 * @category accessors
 * @since 0.2.0
 */
export const transaction: Effect.Effect<Database.Transaction, SqlError> = Effect.withFiber(({ context }) => {
  const of = (key: Key | undefined) =>
    key && (Context.getOrUndefined(context, key)?.[0] as Partial<InTransaction> | undefined)?.titan
  const titan = of(Context.getOrUndefined(context, SqlClient.SqlClient)?.transactionService) ??
    of(Context.get(context, Innermost))
  return titan === undefined ? Effect.fail(toSqlError("transaction")(malformed(outside))) : Effect.succeed(titan)
})
