/**
 * The limits of SQL databases. Logs up to feature level 3 contain statements, which run again when
 * the log is replayed. So changing a limit on rows, bytes or batches can change their results.
 *
 * The *writer* is the SQLite process in which the leader runs writes.
 */

/** The most rows that one statement returns. */
export const rowsMax = 100_000

/**
 * The most values that one request returns. A limit on bytes isn't enough, because a number counts
 * as only a few bytes but takes more in memory.
 */
export const answerValuesMax = 2 << 20

/**
 * The range of the option `statementBytesMax`. `max` also limits the messages that clients send,
 * and the length of a row.
 */
export const statementBytes = { min: 1 << 20, max: 32 << 20 } as const

/**
 * The most bytes of a row and of a result in a log of statements, and in a read that runs in the
 * server's own thread.
 */
export const answerBytesMax = 8 << 20

/**
 * The most bytes of results that a commit returns. The client's session keeps the results, in case
 * the client repeats the request.
 */
export const resultBytesMax = 1 << 20

/** The most parameters of a statement, as in SQLite. Many more would overflow the stack. */
export const valuesMax = 32_766

/**
 * The most bytes of a `create` or `alter` statement. This bounds the length of a table's name,
 * which must fit into one log entry.
 */
export const definitionBytesMax = 4 << 20

/** The most statements of a batch. */
export const batchStatementsMax = 10_000

/** The time limit of a migration, which may rebuild large tables, in milliseconds. */
export const migrationMsMax = 600_000

/**
 * The time limit, in milliseconds, for Titan's own calls to a SQLite process, such as closing the
 * writer. These calls run no statement of a user.
 */
export const briefCallMsMax = 10_000

/** A request is given up after the writer or the log has failed this many times while it ran. */
export const failuresMax = 3

const namePattern = /^[a-z0-9][a-z0-9_-]{0,59}$/

/**
 * Returns the reason why `name` can't name a database. Capital letters are refused, because the
 * name is used for files, and some file systems ignore case.
 */
export const nameProblem = (name: unknown): string | undefined =>
  typeof name === "string" && namePattern.test(name)
    ? undefined
    : `${
      JSON.stringify(name)
    } is no name of a database; use 1 to 60 characters of a-z 0-9 _ -, and begin with a letter or digit`

/** The names of the state machines of databases begin with this. */
export const machinePrefix = "sql."

/** The defaults of the options of a database. */
export const databaseDefaults = { bytesMax: 10 * 2 ** 30, statementMsMax: 5000, transactionIdleMs: 30_000 } as const

/** The highest `statementMsMax`, because timers of Node can't wait longer. */
export const statementMsLongest = 2 ** 31 - 1

/** The approximate size of the recent changes that a database keeps for watches, in bytes. */
export const historyBytesMax = 64 << 20

/**
 * The most bytes of changed rows that one command records for watches. Beyond that, the history
 * only notes that changes are missing (a *gap*).
 */
export const commandBytesMax = 32 << 20

/**
 * The most attempts to run a transaction. More would not help, and each attempt can make other
 * writes wait.
 */
export const transactionAttemptsMax = 10

/**
 * A client keeps the statements of a transaction, so that it can send them again. Beyond this many
 * bytes it drops them, and the transaction can then not be repeated.
 */
export const keptBytesMax = 64 << 20

/**
 * The time for which other writes wait for a transaction's next statement, in milliseconds, if the
 * transaction holds them back without asking for the write lock (`lockHoldMs`).
 */
export const longHoldMs = 1000

/**
 * If the owner of the write lock has lost its connection, it keeps the lock until it has been idle
 * for this many milliseconds.
 */
export const reconnectMs = 1000

/**
 * A request's `holdMs` says how long other writes wait for the transaction's next statement. This
 * special value asks for the write lock.
 */
export const lockHoldMs = 2 ** 31 - 1

/**
 * The special `holdMs` that asks for a write lock that expires soon. To keep that lock, the client
 * must open a subscription (`LockConnection.ts`).
 */
export const firstLockHoldMs = reconnectMs + 1

/**
 * The most small writes that a client sends as one command. Further ones form the next command,
 * which the writer can run while the log commits the first.
 */
export const groupWritesMax = 64

/** The most slow reads that run at the same time. */
export const slowReadsMax = 3

/**
 * Limits for the read snapshots of one database on one server: their number, their age, and the
 * size to which they may let the WAL grow.
 */
export const snapshotLimits = { count: 256, ageMs: 600_000, walBytes: 1 << 30 } as const

/** A process for reads or checkpoints ends after this many idle milliseconds, to free memory. */
export const processIdleMs = 60_000

/**
 * The longest time that a server holds a client's statement until the migrations are applied. It is
 * fixed, because the server doesn't know the client's deadline.
 */
export const migrationWaitMs = 5000

/**
 * The longest time that a call from the application inside a server waits for the migrations,
 * unless the application has set a deadline. On a busy machine, an election and the start of SQLite
 * take longer than a call's default deadline.
 */
export const ownMigrationWaitMs = 60_000
