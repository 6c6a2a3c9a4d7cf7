/** Classifies the failures of statements as the reasons of Effect's `SqlError`. */
import * as SqlError from "effect/sql/SqlError"
import type { DatabaseError, SqlFailure } from "../client/DatabaseError.ts"

interface Fields {
  readonly cause: unknown
  readonly message: string
  readonly operation: string
}

/**
 * Matches SQLite's messages for mistakes in the SQL text. Its error code can't identify them,
 * because failures such as an integer overflow have the same code.
 */
const ofText = /syntax error|incomplete input|unrecognized token|no such /

const ofDatabase = (error: DatabaseError, fields: Fields): SqlError.SqlErrorReason => {
  switch (error.reason) {
    case "Constraint": {
      const reason = SqlError.classifySqliteError(error, fields)
      return reason._tag === "UniqueViolation" ? reason : new SqlError.ConstraintError(fields)
    }
    case "Condition":
      return new SqlError.ConstraintError(fields)
    case "Conflict":
      return new SqlError.SerializationError(fields)
    case "TimeLimit":
      return new SqlError.StatementTimeoutError(fields)
    case "Refused":
      return new SqlError.AuthorizationError(fields)
    default:
      return error.reason === "Statement" && ofText.test(error.message)
        ? new SqlError.SqlSyntaxError(fields)
        : new SqlError.UnknownError(fields)
  }
}

const reasonOf = (error: SqlFailure, fields: Fields): SqlError.SqlErrorReason => {
  // Report a write with an unknown outcome as `UnknownError`, which is not retryable, because a
  // retry could apply it twice.
  if ("outcome" in error && error.outcome === "unknown") return new SqlError.UnknownError(fields)
  switch (error._tag) {
    case "DatabaseError":
      return ofDatabase(error, fields)
    case "Unauthorized":
      return new SqlError.AuthenticationError(fields)
    case "NoLeader":
    case "DeadlineExceeded":
    case "Overloaded":
    case "SessionExpired":
      return new SqlError.ConnectionError(fields)
    default:
      return new SqlError.UnknownError(fields)
  }
}

/** Returns a function that wraps a failure. `reason.cause` of its result is the failure. */
export const toSqlError = (operation: string) => (cause: SqlFailure): SqlError.SqlError =>
  new SqlError.SqlError({ reason: reasonOf(cause, { cause, message: cause.message, operation }) })
