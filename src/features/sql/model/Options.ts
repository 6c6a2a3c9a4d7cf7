/** The options of a server's databases. */
import type * as Durations from "../../../services/options/Durations.ts"
import type { Value } from "./Values.ts"

/**
 * A function that statements can call. It runs in the server's thread, and must be synchronous.
 *
 * @category options
 * @since 0.2.0
 */
// oxlint-disable-next-line typescript/no-explicit-any
export type SqlFunction = (...values: Array<any>) => Value | boolean

/**
 * The options of one database.
 *
 * They override the server's flags.
 *
 * @category options
 * @since 0.2.0
 */
export interface DatabaseOptions {
  /**
   * A directory with `.sql` files, or their texts by name. Each runs once in the cluster, in the
   * order of the names.
   *
   * A relative path begins at the working directory. A directory has files such as `001-shop.sql`,
   * `002-prices/migration.sql` or `002-prices/up.sql`, in UTF-8. Titan ignores
   * `*.down.sql`, and the text after `-- migrate:down`, `-- +goose Down` or `-- +migrate Down`.
   *
   * 2 sorts before 10. A new file that sorts before applied ones runs with a warning. A file
   * without statements is skipped. A changed or renamed file counts as failed, but line endings may
   * change.
   *
   * Calls in the server's own process wait for migrations until their `deadlineMs`, or else for a
   * minute. Other clients wait up to 5 seconds for a missing table or column.
   */
  readonly migrations?: string | URL | Readonly<Record<string, string>> | undefined
  /** The size at which the database starts to refuse writes that may grow it. Default 10 GiB. */
  readonly bytesMax?: number | string | undefined
  /** The longest time of a statement or batch, in milliseconds. Default 5,000. */
  readonly statementMsMax?: Durations.Ms | undefined
  /** A transaction loses the write lock after this many idle milliseconds. Default 30,000. */
  readonly transactionIdleMs?: Durations.Ms | undefined
  /**
   * The largest statement or batch, and the largest result. From 1 MiB to the default, 32 MiB.
   *
   * Servers limit the memory for large requests, so these may have to wait while small ones go
   * ahead. The leader admits a new write of over 1 MiB only while it holds less than 64 MiB of
   * requests. Each server holds up to 96 MiB of request bodies that exceed 2 MiB, and refuses a
   * further one after it has waited for 10 seconds.
   *
   * A client's requests share one connection. So give large statements their own client, and a
   * longer `deadlineMs` on a slow network. A value near 32 MiB can block the server's thread for
   * about 150 ms at a time, which is an election timeout. The leader can then grow to roughly 1 GB
   * of memory.
   */
  readonly statementBytesMax?: number | string | undefined
  /**
   * Records changed rows, which watches need. `false` makes writes faster. Default `true`.
   *
   * Recording also slows schema changes in a database with many tables.
   */
  readonly recordsChanges?: boolean | undefined
  /**
   * Functions for statements, by name. Indexes and generated columns accept only those with
   * `deterministic: true`, whose result must depend on nothing but their arguments.
   *
   * A statement fails if its function throws, returns `undefined`, or is missing. You can still
   * drop whatever uses a missing function. Without arguments, `count()`, `changes()` and
   * `last_insert_rowid()` always mean the built-in functions, because Titan calls them. If you
   * define a function with one of these names, it gets the calls with 1 to 32 arguments.
   */
  readonly functions?:
    | Readonly<Record<string, SqlFunction | { readonly call: SqlFunction; readonly deterministic?: boolean }>>
    | undefined
  /** The paths of SQLite extensions to load. Every server needs the same ones. */
  readonly extensions?: ReadonlyArray<string> | undefined
}

/**
 * The SQL databases of a server, by name. Every server of a cluster needs the same names.
 *
 * A name has 1 to 60 characters of `a-z 0-9 _ -`. A server refuses to run without a database that
 * the cluster has. To start over in development, delete the data directories.
 *
 * @category options
 * @since 0.2.0
 */
export type Databases = Readonly<Record<string, DatabaseOptions>>
