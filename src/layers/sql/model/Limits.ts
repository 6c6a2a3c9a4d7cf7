/** The limits of statements. Those of rows, bytes and batches also decide what old logs compute. */

/** The feature level from which the log has pages instead of statements. */
export const pagesLevel = 4

/** The most rows that one statement returns. */
export const rowsMax = 100_000

/** The most bytes that a read returns, and the longest text, blob or row. */
export const answerBytesMax = 8 << 20

/** The most bytes that a write returns. Sessions keep them, in case the client asks again. */
export const resultBytesMax = 1 << 20

/** The most statements of a batch. */
export const batchStatementsMax = 10_000

/** The time limit of a migration, which may rebuild large tables, in milliseconds. */
export const migrationMsMax = 600_000

const namePattern = /^[a-z0-9][a-z0-9_-]{0,59}$/

/** Returns the reason why `name` can't name a database. Files may not tell letter cases apart. */
export const nameProblem = (name: unknown): string | undefined =>
  typeof name === "string" && namePattern.test(name)
    ? undefined
    : `${
      JSON.stringify(name)
    } is no name of a database; use 1 to 60 characters of a-z 0-9 _ -, and begin with a letter or digit`

/** The names of the state machines of databases begin with this. */
export const machinePrefix = "sql."
