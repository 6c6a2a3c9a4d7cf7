/** The options of a server's databases. */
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
 * @category options
 * @since 0.2.0
 */
export interface DatabaseOptions {
  /**
   * A directory with `.sql` files, or their texts by name. Each runs once in the cluster, in the
   * order of the names.
   */
  readonly migrations?: string | URL | Readonly<Record<string, string>> | undefined
  /** The size from which the database refuses writes that may need room. Default 10 GiB. */
  readonly bytesMax?: number | string | undefined
  /** The longest time of a statement or batch, in milliseconds. Default 5,000. */
  readonly statementMsMax?: number | undefined
  /** A transaction loses the write lock after so many idle milliseconds. Default 30,000. */
  readonly transactionIdleMs?: number | undefined
  /** The largest statement or batch, and the largest result. From 1 MiB to the default, 32 MiB. */
  readonly statementBytesMax?: number | string | undefined
  /** Records changed rows, which watches need. `false` makes writes faster. Default `true`. */
  readonly recordsChanges?: boolean | undefined
  /**
   * Functions for statements, by name. Indexes and generated columns accept only those with
   * `deterministic: true`, whose result must depend on nothing but their arguments.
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
 * @category options
 * @since 0.2.0
 */
export type Databases = Readonly<Record<string, DatabaseOptions>>
