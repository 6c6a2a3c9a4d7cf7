/** The types of a database's client. */
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { Reading } from "../../../layers/kv/Arguments.ts"
import type * as Txn from "../../../layers/kv/client/Txn.ts"
import type { Value } from "../model/Values.ts"
import type { SqlFailure } from "./DatabaseError.ts"
import type { Change, WatchError, WatchOptions } from "./Watches.ts"

/**
 * The values of a statement: a list for `?`, or an object for names such as `:id`. `true` and
 * `false` become 1 and 0.
 *
 * Names may also begin with `@` or `$`. Whole numbers are bound as integers, and `-0` becomes 0.
 * `undefined`, `NaN`, dates and objects are refused. To match a list, pass it as JSON to
 * `in (select value from json_each(?))`.
 *
 * @category models
 * @since 0.2.0
 */
export type Values = ReadonlyArray<Value | boolean> | Readonly<Record<string, Value | boolean>>

/**
 * A row, with its values by column.
 *
 * @category models
 * @since 0.2.0
 */
export type Row = Record<string, Value>

/**
 * The effect of a statement.
 *
 * @category models
 * @since 0.2.0
 */
export interface Changed {
  /** The number of rows that the statement has inserted, updated or deleted. */
  readonly changes: number
  /** The rowid of the last row that this request has inserted, or 0. */
  readonly lastInsertRowid: number | bigint
  /**
   * The database's revision after this statement. Pass it as `minIndex` to a stale read that must
   * see this write. It is 0 in a transaction.
   */
  readonly revision: number
}

/**
 * The complete result of a statement. Each row has its values in the order of `columns`.
 *
 * @category models
 * @since 0.2.0
 */
export interface Result extends Changed {
  readonly columns: ReadonlyArray<string>
  readonly rows: ReadonlyArray<ReadonlyArray<Value>>
  /**
   * The positions of real numbers that look like integers, such as 2.0. Positions count the values
   * of all rows, from 0.
   */
  readonly wholeReals?: ReadonlyArray<number>
}

/**
 * A statement of a batch.
 *
 * @category models
 * @since 0.2.0
 */
export interface Statement {
  readonly sql: string
  readonly values?: Values | undefined
}

/**
 * Runs single statements. Each function takes both reads and writes, such as `insert … returning`.
 *
 * A write can outlast `deadlineMs` while the leader reports that it is waiting or running. A pragma
 * does nothing if it only tunes performance, such as `synchronous`, or if it sets the value that is
 * already in force.
 *
 * The log keeps at most 1 MiB of a write's result for retries. Outside of a transaction, a write
 * that returns more therefore runs twice and commits once. Writes that were sent after it may
 * commit before it. If it is sent with the session headers of the HTTP API, it fails with `Limit`
 * instead.
 *
 * @category models
 * @since 0.2.0
 */
export interface Statements<O> {
  readonly run: (sql: string, values?: Values, options?: O) => Effect.Effect<Changed, SqlFailure>
  readonly all: <R = Row>(sql: string, values?: Values, options?: O) => Effect.Effect<Array<R>, SqlFailure>
  /** Returns the first row, if there is one. */
  readonly get: <R = Row>(sql: string, values?: Values, options?: O) => Effect.Effect<R | undefined, SqlFailure>
  /** Returns the columns, and the rows as lists. */
  readonly execute: (sql: string, values?: Values, options?: O) => Effect.Effect<Result, SqlFailure>
}

/**
 * A point in a transaction to which it can be rolled back.
 *
 * @category models
 * @since 0.2.0
 */
export interface Savepoint {
  /**
   * Undoes the statements, jobs and keys that were added since the savepoint. The savepoint can be
   * used again.
   *
   * Conditions of `require` are not undone. SQL's `rollback to` behaves in the same way.
   */
  readonly rollback: Effect.Effect<void, SqlFailure>
}

/**
 * A transaction. Its statements, jobs and keys take effect together, or not at all.
 *
 * It begins with `changes()` and `last_insert_rowid()` at 0. If a statement with `or fail` fails in
 * a transaction, it keeps the rows that it changed before the error. Outside of a transaction, it
 * keeps none. A job that is too large fails the commit.
 *
 * @category models
 * @since 0.2.0
 */
export interface Transaction extends Statements<never> {
  /** Adds a job to a queue. */
  readonly add: <A, O, E>(
    queue: {
      readonly adding: (payload: A, options?: O) => Effect.Effect<Txn.Operation<boolean> & { readonly id: string }, E>
    },
    payload: NoInfer<A>,
    options?: NoInfer<O>
  ) => Effect.Effect<{ readonly id: string }, E | SqlFailure>
  /** Adds an operation of the store, such as `Txn.put("latest", "7")`. */
  readonly store: (operation: Txn.Operation<unknown>) => Effect.Effect<void, SqlFailure>
  /**
   * Makes the commit depend on a condition on the key-value store, such as `Txn.exists("open")`.
   * The condition is checked at the commit.
   */
  readonly require: (condition: Txn.Condition) => Effect.Effect<void, SqlFailure>
  readonly savepoint: Effect.Effect<Savepoint, SqlFailure>
}

/**
 * A transaction that its caller commits. It has the write lock until it ends, its client
 * disconnects, or it is idle for `transactionIdleMs`. So always commit it or roll it back.
 *
 * A statement that is refused or too large fails alone. A failed `commit` ends the transaction, and
 * a second `commit` returns the result of the first. If the client's token only allows reads, the
 * transaction uses a read snapshot instead of the lock.
 *
 * @category models
 * @since 0.2.0
 */
export interface OpenTransaction extends Transaction {
  /**
   * Commits the transaction. Fails with the reason `Conflict` if the transaction has lost the lock,
   * and other writes have changed what it read.
   */
  readonly commit: Effect.Effect<void, SqlFailure>
  /**
   * Undoes the whole transaction, and frees the write lock at once. It does nothing after `commit`.
   */
  readonly rollback: Effect.Effect<void>
}

/**
 * A SQL database of the servers.
 *
 * @category models
 * @since 0.2.0
 */
export interface Database extends Statements<Reading> {
  readonly name: string
  /** Runs statements as one transaction, and returns their results. */
  readonly batch: (statements: ReadonlyArray<Statement>) => Effect.Effect<ReadonlyArray<Result>, SqlFailure>
  /**
   * Runs a text with several statements as one transaction, after the statements in `first`. It
   * checks foreign keys only at the end, and doesn't run actions such as `on delete cascade`, so
   * that the script can rebuild tables.
   *
   * The check fails if a table has more violations than before. A renamed table may keep its
   * violations, if their number stays the same and no new table takes its old name. SQLite can't
   * check a table that has a "foreign key mismatch".
   *
   * `migrate` ignores `begin`, `commit`, and the pragmas `foreign_keys`, `defer_foreign_keys` and
   * `writable_schema`. So it accepts the output of `.dump` in `sqlite3`, if that has no virtual
   * tables.
   */
  readonly migrate: (script: string, first?: ReadonlyArray<Statement>) => Effect.Effect<void, SqlFailure>
  /**
   * Runs `body` as a serializable transaction. If other writes change what it has read, `body` runs
   * again, so it must have no other effects. Any write without `tx` is refused.
   *
   * If `body` writes or has the lock, `tx` can see another transaction's commit just before that
   * commit is in the log and visible to other reads. The conditions of `tx.require` then see that
   * commit too. `transaction` returns only once that commit is in the log, and runs `body` again if
   * the commit is lost.
   */
  readonly transaction: <A, E, R>(
    body: (tx: Transaction) => Effect.Effect<A, E, R>
  ) => Effect.Effect<A, E | SqlFailure, R>
  /** Waits for the write lock, and begins a transaction. It is not run again after a conflict. */
  readonly begin: Effect.Effect<OpenTransaction>
  /**
   * Returns the changed rows of a table in order, without gaps or repeats. It fails with
   * `Compacted` if changes would be missing. It starts when the stream runs.
   *
   * It includes the changes of triggers and foreign keys. `replace` is a delete and an insert.
   * Changes of columns don't end a watch, but these events do:
   *
   * - An import replaces the table.
   * - A transaction exceeds the limit of recorded changes, possibly in another table.
   * - A statement may `replace` rows of a table with a delete trigger. Use `on conflict do update`
   *   instead.
   * - A statement that may `replace` rows has triggers that write to tables whose triggers it runs
   *   too.
   */
  readonly watch: <R = Row>(table: string, options?: WatchOptions) => Stream.Stream<Change<R>, WatchError>
  /**
   * Like `watch`, but starts at once. The stream has all later writes of this client, even if you
   * run it only after them.
   */
  readonly startWatch: <R = Row>(
    table: string,
    options?: WatchOptions
  ) => Effect.Effect<Stream.Stream<Change<R>, WatchError>>
  /** Like `transaction`, but `body` calls `tx.commit` itself, and may go on afterwards. */
  readonly attempts: <A, E, R>(
    body: (tx: OpenTransaction) => Effect.Effect<A, E, R>
  ) => Effect.Effect<A, E | SqlFailure, R>
}
