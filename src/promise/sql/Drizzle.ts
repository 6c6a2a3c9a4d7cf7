/**
 * A driver of Drizzle for `titan.database(name)`. It needs `drizzle-orm`, and no Effect.
 *
 * @since 0.2.0
 */
import {
  createTableRelationsHelpers,
  DefaultLogger,
  type DrizzleConfig,
  DrizzleQueryError,
  extractTablesRelationalConfig,
  type ExtractTablesWithRelations,
  type Logger,
  NoopLogger,
  type RelationalSchemaConfig,
  type SQL,
  type TablesRelationalConfig
} from "drizzle-orm"
import type { BatchItem, BatchResponse } from "drizzle-orm/batch"
import { type MigrationConfig, readMigrationFiles } from "drizzle-orm/migrator"
import { BaseSQLiteDatabase, SQLiteAsyncDialect, SQLiteTransaction } from "drizzle-orm/sqlite-core"
import { SQLiteRemoteSession } from "drizzle-orm/sqlite-proxy"
import type { Changed, Result } from "../../features/sql/client/Service.ts"
import { toRow } from "../../features/sql/model/Rows.ts"
import { quoted } from "../../features/sql/model/SqlText.ts"
import type { Database, OpenTransaction, Transaction } from "./Database.ts"
import { checkDatabase } from "./DriverChecks.ts"
import { type BeginOptions, encloseKey, type Encloser, modeKey } from "./DriverHooks.ts"
import { transactKey } from "./StepDatabase.ts"

type Schema = Record<string, unknown>

/**
 * A transaction of Drizzle.
 *
 * @category models
 * @since 0.2.0
 */
export interface TitanTransaction<S extends Schema = Record<string, never>>
  extends SQLiteTransaction<"async", Changed, S, ExtractTablesWithRelations<S>>
{
  /** Titan's own transaction. Use it to add jobs and writes to the key-value store. */
  readonly $titan: Transaction
  /** Runs `body` after a savepoint. If it throws, its statements, jobs and keys are taken back. */
  transaction<A>(body: (tx: TitanTransaction<S>) => Promise<A>): Promise<A>
}

/**
 * A database of Drizzle.
 *
 * @category models
 * @since 0.2.0
 */
export interface TitanDatabase<S extends Schema = Record<string, never>>
  extends BaseSQLiteDatabase<"async", Changed, S>
{
  readonly $client: Database
  /** Runs queries as one transaction, which is sent to the cluster as a single command. */
  batch<U extends BatchItem<"sqlite">, T extends Readonly<[U, ...Array<U>]>>(batch: T): Promise<BatchResponse<T>>
  /**
   * Waits for the write lock, and runs `body` once, as a serializable transaction. A separate
   * transaction inside `body` can read the committed rows, but its writes are refused.
   */
  transaction<A>(
    body: (tx: TitanTransaction<S>) => Promise<A>,
    config?: {
      /**
       * With "read only", the transaction reads a snapshot without the lock, and delays no write.
       */
      readonly accessMode?: "read only" | "read write"
      /**
       * With "deferred", the transaction frees the write lock after a second, unless it has written
       * by then.
       */
      readonly behavior?: "deferred" | "immediate" | "exclusive"
    }
  ): Promise<A>
}

/** The parts that a database shares with its transactions. */
interface Setup {
  readonly dialect: SQLiteAsyncDialect
  readonly schema: RelationalSchemaConfig<TablesRelationalConfig> | undefined
  readonly logger: Logger
}

/**
 * The answer that Drizzle's remote session expects. `named` returns the rows as objects keyed by
 * column name. Queries in plain SQL need that, because Drizzle doesn't know their columns.
 */
interface Answer {
  readonly rows: Array<unknown>
  readonly named: () => Array<unknown>
}

const answerOf = (result: Result, method: string): Answer => {
  const { changes, columns, revision, rows } = result
  if (method !== "run") {
    return {
      rows: (method === "get" ? rows[0] : rows) as Array<unknown>,
      named: () => rows.map((row) => toRow(columns, row))
    }
  }
  // Drizzle returns this object to the program. `lastInsertRowid` is a getter, because reading the
  // rowid inside a transaction can cause a conflict with other inserts. That should happen only if
  // the program uses it.
  const changed: Changed = {
    changes,
    get lastInsertRowid() {
      return result.lastInsertRowid
    },
    revision
  }
  return changed as never
}

/**
 * Extends Drizzle's session for remote SQLite, so that a query in plain SQL returns its rows as
 * objects, as Drizzle's other drivers do.
 */
class Session extends SQLiteRemoteSession<Schema, TablesRelationalConfig> {
  constructor(on: Database | Transaction, { dialect, logger, schema }: Setup) {
    super(
      async (sql, values, method) => answerOf(await on.execute(sql, values), method),
      dialect,
      schema,
      async (queries) => {
        for (const { params, sql } of queries) logger.logQuery(sql, params)
        const results = await (on as Database).batch(queries.map(({ params, sql }) => ({ sql, values: params })))
        return results.map((result, i) => answerOf(result, queries[i]?.method ?? "all"))
      },
      { logger }
    )
    this.#named = new SQLiteRemoteSession(
      async (sql, values, method) => ({ rows: await on[method === "get" ? "get" : "all"](sql, values) as never }),
      dialect,
      schema,
      undefined,
      { logger }
    )
  }

  readonly #named: SQLiteRemoteSession<Schema, TablesRelationalConfig>

  override all<T>(query: SQL): Promise<Array<T>> {
    return this.#named.all(query)
  }

  override get<T>(query: SQL): Promise<T> {
    return this.#named.get(query)
  }

  override extractRawAllValueFromBatchResult(answer: Answer): unknown {
    return answer.named()
  }

  override extractRawGetValueFromBatchResult(answer: Answer): unknown {
    return answer.named()[0]
  }
}

const overlap = "this transaction has an open nested one; await that first, or call transaction on the inner tx"

class Level extends SQLiteTransaction<"async", unknown, Schema, TablesRelationalConfig> {
  readonly $titan: Transaction
  readonly #setup: Setup
  #hasNested = false

  constructor(titan: Transaction, setup: Setup) {
    super("async", setup.dialect, new Session(titan, setup), setup.schema)
    this.$titan = titan
    this.#setup = setup
  }

  override async transaction<A>(body: (tx: Level) => Promise<A>): Promise<A> {
    // Two nested transactions must not overlap: a rollback of one would undo the other's
    // statements.
    if (this.#hasNested) throw new Error(overlap)
    this.#hasNested = true
    try {
      const savepoint = await this.$titan.savepoint()
      try {
        return await body(new Level(this.$titan, this.#setup))
      } catch (error) {
        await savepoint.rollback()
        throw error
      }
    } finally {
      this.#hasNested = false
    }
  }
}

type Config = Parameters<TitanDatabase["transaction"]>[1]

const beginOptionsOf = (config: Config): BeginOptions => {
  if (config?.accessMode === "read only") return { deferred: true }
  return config?.behavior === "deferred" ? { [modeKey]: "Reserved" } : {}
}

/**
 * Runs a transaction without retries. Drizzle's users expect `body` to run once, so it may consume
 * a stream or send an email.
 */
const runOnce = async <A>(database: Database, config: Config, body: (tx: Transaction) => Promise<A>): Promise<A> => {
  const open: OpenTransaction & Encloser = await database.begin(beginOptionsOf(config))
  const { commit, [encloseKey]: enclose, rollback, [Symbol.asyncDispose]: _dispose, ...tx } = open
  try {
    const result = await (enclose === undefined ? body(tx) : enclose(() => body(tx)))
    await commit()
    return result
  } catch (error) {
    // A closed client refuses the rollback, which must not hide the first error.
    await rollback().catch(() => {})
    throw error
  }
}

/**
 * Rethrows the error that a `DrizzleQueryError` wraps. `job.transaction` needs Titan's own error to
 * tell an outage of the cluster from a failed query.
 */
const throwUnwrapped = (error: unknown): never => {
  throw error instanceof DrizzleQueryError ? error.cause ?? error : error
}

const schemaOf = (fullSchema: Schema): Setup["schema"] => {
  const { tableNamesMap, tables } = extractTablesRelationalConfig(fullSchema, createTableRelationsHelpers)
  return { fullSchema, schema: tables, tableNamesMap }
}

/**
 * Returns a database of Drizzle for a database of the cluster.
 *
 * `.get()` reads all rows, so add `.limit(1)`. If a single query fails, Drizzle's error has Titan's
 * error as its `cause`.
 *
 * **Example** (Adding an order together with its job)
 *
 * ```ts no-run
 * import { sqliteTable, text } from "drizzle-orm/sqlite-core"
 * import { drizzle } from "titan-raft/drizzle"
 * import { connect } from "titan-raft/promise"
 *
 * const orders = sqliteTable("orders", { item: text() })
 * const titan = connect({ endpoints: ["http://127.0.0.1:7101"] })
 * const db = drizzle(titan.database("shop"), { schema: { orders } })
 *
 * await db.transaction(async (tx) => {
 *   await tx.insert(orders).values({ item: "tea" })
 *   await tx.$titan.add(titan.queue("emails"), { to: "ada@example.org" })
 * })
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
export const drizzle = <S extends Schema = Record<string, never>>(
  database: Database,
  config: Omit<DrizzleConfig<S>, "cache"> = {}
): TitanDatabase<S> => {
  checkDatabase(database, "drizzle(titan.database(\"shop\"), { schema })")
  if (Reflect.get(config, "cache") !== undefined) {
    throw new TypeError("Titan supports no cache of Drizzle, because transactions must see their reads; remove it")
  }
  const setup: Setup = {
    dialect: new SQLiteAsyncDialect(config.casing && { casing: config.casing }),
    schema: config.schema && schemaOf(config.schema),
    logger: config.logger === true ? new DefaultLogger() : config.logger || new NoopLogger()
  }
  const session = new Session(database, setup)
  return Object.assign(new BaseSQLiteDatabase("async", setup.dialect, session, setup.schema), {
    $client: database,
    batch: (queries: Array<BatchItem<"sqlite">>) => session.batch(queries),
    transaction: <A>(body: (tx: Level) => Promise<A>, options?: Config) =>
      runOnce(database, options, (tx) => body(new Level(tx, setup))),
    [transactKey]: (_: unknown, body: (own: Level, tx: Transaction) => Promise<void>) =>
      database.transaction((tx) => body(new Level(tx, setup), tx).catch(throwUnwrapped))
  }) as never
}

/**
 * Applies the migrations of `drizzle-kit generate` that the database lacks, each as one
 * transaction. Several programs may call it at the same time.
 *
 * Generate them with `dialect: "sqlite"`. Apply them either with this function or through the
 * database's option `migrations` on the servers.
 *
 * **Example** (Migrating at the start of a program)
 *
 * ```ts no-run
 * import { drizzle, migrate } from "titan-raft/drizzle"
 * import { connect } from "titan-raft/promise"
 *
 * const titan = connect({ endpoints: ["http://127.0.0.1:7101"] })
 * await migrate(drizzle(titan.database("shop")), { migrationsFolder: "drizzle" })
 * ```
 *
 * @category migrations
 * @since 0.2.0
 */
export const migrate = async (db: { readonly $client: Database }, config: MigrationConfig): Promise<void> => {
  const database = db?.$client
  checkDatabase(database, "migrate(drizzle(titan.database(\"shop\")), { migrationsFolder })")
  const migrations = readMigrationFiles(config)
  const table = quoted(config.migrationsTable ?? "__drizzle_migrations")
  // Record applied migrations in the same table as Drizzle's own drivers do. A database that is
  // moved to or from Titan then doesn't apply them again.
  await database.run(
    `create table if not exists ${table} (id serial primary key, hash text not null, created_at numeric)`
  )
  const latest = async (): Promise<number> =>
    Number((await database.get(`select max(created_at) as at from ${table}`))?.["at"] ?? -Infinity)
  const before = await latest()
  for (const { folderMillis, hash, sql } of migrations) {
    const at = Number(folderMillis)
    if (at <= before) continue
    // The migration begins by inserting its own record. If another program has applied it in the
    // meantime, that insert violates the primary key, so the migration isn't applied twice.
    const record = `insert into ${table} (id, hash, created_at) values (${at}, '${hash}', ${at});\n`
    await database.migrate(record + sql.join("\n;\n")).catch(async (error: unknown) => {
      if (await database.get(`select 1 from ${table} where id = ? and hash = ?`, [at, hash]) === undefined) throw error
    })
  }
}
