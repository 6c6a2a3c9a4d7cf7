/**
 * A dialect of Kysely for `titan.database(name)`. It needs the package `kysely`, and no Effect.
 *
 * @since 0.2.0
 */
import * as Kysely from "kysely"
import { toRow } from "../../features/sql/model/Rows.ts"
import { Savepoints } from "../../features/sql/model/Savepoints.ts"
import type { Value } from "../../features/sql/model/Values.ts"
import type { Database, OpenTransaction, Transaction } from "./Database.ts"
import { checkDatabase } from "./DriverChecks.ts"
import { type BeginOptions, enterKey } from "./DriverHooks.ts"
import { type Transact, transactKey } from "./StepDatabase.ts"

/**
 * Options for `TitanDialect`.
 *
 * @category options
 * @since 0.2.0
 */
export interface TitanDialectConfig {
  /** The result of `titan.database(name)`. */
  readonly database: Database
  /**
   * Reports `insertId` in transactions too. The driver must then read the new rowid after every
   * insert, and a transaction that has read a rowid can conflict with other inserts. So
   * `transaction(db, …)` then has more conflicts, and runs again more often. Default `false`.
   */
  readonly insertIdInTransactions?: boolean | undefined
}

type Savepoint = Awaited<ReturnType<Transaction["savepoint"]>>

/** Rethrows an error. If it is a conflict, adds advice on how to avoid it to the message. */
const withAdvice = (error: unknown): never => {
  if (error instanceof Error && Reflect.get(error, "reason") === "Conflict") {
    const message = `${error.message}. transaction(db, …) of titan-raft/kysely runs it again by itself`
    Object.assign(error, { stack: error.stack?.replace(error.message, message), message })
  }
  throw error
}

/** A connection of Kysely. It has no socket and is cheap, so every caller gets a new one. */
class Connection implements Kysely.DatabaseConnection {
  readonly config: TitanDialectConfig
  /**
   * Titan's transaction, while this module's exported function `transaction(db, …)` uses the
   * connection. That function begins and commits the transaction, so Kysely's own commit and
   * rollback do nothing.
   */
  lent: Transaction | undefined
  open: Omit<OpenTransaction, keyof AsyncDisposable> | undefined
  #savepoints = new Savepoints<Savepoint & { readonly name: string }>()

  constructor(config: TitanDialectConfig) {
    this.config = config
  }

  get transaction(): Transaction {
    if (this.open === undefined) throw new Error("this is no open transaction; pass the trx of a transaction")
    return this.open
  }

  async executeQuery<R>({ parameters, sql }: Kysely.CompiledQuery): Promise<Kysely.QueryResult<R>> {
    const { config, open } = this
    const result = await (open ?? config.database).execute(sql, parameters as ReadonlyArray<Value>).catch(withAdvice)
    const rows = result.rows.map((row) => toRow(result.columns, row) as R)
    if (result.columns.length > 0) return { rows }
    // An insert that adds no row, such as an upsert that updates, has the rowid 0.
    const hasId = (open === undefined || config.insertIdInTransactions === true) && result.lastInsertRowid !== 0
    return { rows, numAffectedRows: BigInt(result.changes), ...(hasId && { insertId: BigInt(result.lastInsertRowid) }) }
  }

  async *streamQuery<R>(query: Kysely.CompiledQuery): AsyncIterableIterator<Kysely.QueryResult<R>> {
    yield await this.executeQuery<R>(query)
  }

  async begin({ accessMode }: Kysely.TransactionSettings): Promise<void> {
    if (this.open !== undefined) throw new Error("this connection has an open transaction; use a savepoint within it")
    // `enterKey` marks the rest of the caller's async function as being inside the transaction,
    // because Kysely runs the callback there. The mark reaches the caller only if it is set
    // synchronously, so no `await` may come before `database.begin`.
    const options: BeginOptions = { deferred: accessMode === "read only", [enterKey]: true }
    this.open = this.lent === undefined
      ? await this.config.database.begin(options)
      : { ...this.lent, commit: async () => {}, rollback: async () => {} }
    this.#savepoints = new Savepoints()
  }

  async savepoint(name: string): Promise<void> {
    this.#savepoints.add({ ...await this.transaction.savepoint(), name })
  }

  async unwind(kind: "release" | "rollback to", name: string): Promise<void> {
    const savepoint = this.#savepoints.unwind(kind, name)
    if (savepoint === undefined) throw new Error(`the transaction has no savepoint ${name}; create it first`)
    if (kind === "rollback to") await savepoint.rollback()
  }
}

const driverOf = (config: TitanDialectConfig): Kysely.Driver => ({
  init: async () => {},
  acquireConnection: async () => new Connection(config),
  beginTransaction: (connection: Connection, settings) => connection.begin(settings),
  commitTransaction: async (connection: Connection) => {
    // If the commit fails, `connection.open` stays set until Kysely rolls back, so that no
    // statement runs outside the transaction meanwhile.
    await connection.open?.commit().catch(withAdvice)
    connection.open = undefined
  },
  rollbackTransaction: async (connection: Connection) => {
    await connection.open?.rollback()
    connection.open = undefined
  },
  savepoint: (connection: Connection, name) => connection.savepoint(name),
  rollbackToSavepoint: (connection: Connection, name) => connection.unwind("rollback to", name),
  releaseSavepoint: (connection: Connection, name) => connection.unwind("release", name),
  releaseConnection: async () => {},
  destroy: async () => {}
})

class Adapter extends Kysely.SqliteAdapter {
  readonly [transactKey]: Transact<Kysely.Kysely<unknown>> = transaction

  /** Makes Kysely run migrations in a transaction, so that two programs can't both apply one. */
  override get supportsTransactionalDdl(): boolean {
    return true
  }

  /** Lets Kysely run statements concurrently. Version 0.29 would otherwise run one at a time. */
  override get supportsMultipleConnections(): boolean {
    return true
  }
}

class Introspector extends Kysely.SqliteIntrospector {
  override async getTables(options?: Kysely.DatabaseMetadataOptions): Promise<Array<Kysely.TableMetadata>> {
    return (await super.getTables(options)).filter(({ name }) => !/^(?:_titan|titan_migrations$)/.test(name))
  }
}

/**
 * Lets Kysely use a database of the cluster. `db.destroy()` leaves the client of Titan open.
 *
 * Kysely's `Migrator` runs all pending migrations as one transaction, and a second program that
 * migrates at the same time waits for it.
 *
 * **Example** (Selecting orders)
 *
 * ```ts no-run
 * import { Kysely } from "kysely"
 * import { TitanDialect } from "titan-raft/kysely"
 * import { connect } from "titan-raft/promise"
 *
 * const titan = connect({ endpoints: ["http://127.0.0.1:7101"] })
 * const db = new Kysely<{ orders: { item: string } }>({
 *   dialect: new TitanDialect({ database: titan.database("shop") })
 * })
 * const orders = await db.selectFrom("orders").selectAll().execute()
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
export class TitanDialect implements Kysely.Dialect {
  readonly #config: TitanDialectConfig

  constructor(config: TitanDialectConfig) {
    checkDatabase(config?.database, "new TitanDialect({ database: titan.database(\"shop\") })")
    this.#config = { ...config }
  }

  createDriver(): Kysely.Driver {
    return driverOf(this.#config)
  }

  createQueryCompiler(): Kysely.QueryCompiler {
    return new Kysely.SqliteQueryCompiler()
  }

  createAdapter(): Kysely.DialectAdapter {
    return new Adapter()
  }

  createIntrospector(db: Kysely.Kysely<unknown>): Kysely.DatabaseIntrospector {
    return new Introspector(db)
  }
}

const connectionOf = <DB>(db: Kysely.Kysely<DB>): Promise<Connection> =>
  db.getExecutor().provideConnection(async (connection) => {
    if (connection instanceof Connection) return connection
    throw new TypeError("this Kysely has another dialect; create it with TitanDialect")
  })

/**
 * Runs `body` as a serializable transaction. If other writes change what it has read, `body` runs
 * again, so it must have no other effects. `body` gets Kysely's transaction `trx` for queries, and
 * Titan's `tx` for adding jobs and writes to the key-value store.
 *
 * **Example** (Adding an order together with its job)
 *
 * ```ts
 * import type { Kysely } from "kysely"
 * import { transaction } from "titan-raft/kysely"
 * import type { TitanClient } from "titan-raft/promise"
 *
 * const order = (titan: TitanClient, db: Kysely<{ orders: { item: string } }>) =>
 *   transaction(db, async (trx, tx) => {
 *     await trx.insertInto("orders").values({ item: "tea" }).execute()
 *     await tx.add(titan.queue("emails"), { to: "ada@example.org" })
 *   })
 * ```
 *
 * @category transactions
 * @since 0.2.0
 */
export const transaction = async <DB, A>(
  db: Kysely.Kysely<DB>,
  body: (trx: Kysely.Transaction<DB>, tx: Transaction) => Promise<A> | A
): Promise<A> => {
  if (db.isTransaction) throw new Error("this is a transaction already; use transactionOf(trx) to add jobs to it")
  return db.connection().execute(async (single) => {
    const connection = await connectionOf(single)
    return connection.config.database.transaction((tx) => {
      connection.lent = tx
      return single.transaction().execute(async (trx) => body(trx, tx))
    }).finally(() => connection.lent = undefined)
  })
}

/**
 * Returns the transaction of Titan behind any transaction of Kysely. Use it to add jobs and keys to
 * the transaction.
 *
 * **Example** (Adding a job to a transaction that the caller has begun)
 *
 * ```ts
 * import type { Transaction } from "kysely"
 * import { transactionOf } from "titan-raft/kysely"
 * import type { TitanClient } from "titan-raft/promise"
 *
 * const notify = async <DB>(titan: TitanClient, trx: Transaction<DB>) => {
 *   const tx = await transactionOf(trx)
 *   await tx.add(titan.queue("emails"), { to: "ada@example.org" })
 * }
 * ```
 *
 * @category transactions
 * @since 0.2.0
 */
export const transactionOf = async <DB>(trx: Kysely.Transaction<DB>): Promise<Transaction> =>
  (await connectionOf(trx)).transaction
