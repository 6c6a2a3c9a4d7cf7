/**
 * The errors of libSQL's protocol. They use SQLite's codes where possible, because client libraries
 * map those codes to their own errors.
 */
import * as Data from "effect/Data"
import type { DatabaseError, SqlFailure } from "../../features/sql/client/DatabaseError.ts"
import { withoutOutcome } from "../../services/errors/OutcomePrefix.ts"

export class LibsqlError extends Data.TaggedError("LibsqlError")<{ readonly code: string; readonly message: string }> {}

/** Creates an error. Shortens the message, because it may quote a long name from the request. */
export const problem = (code: string, message: string) => new LibsqlError({ code, message: message.slice(0, 1000) })

/** The names of some of SQLite's primary result codes, without the prefix `SQLITE_`. */
const ofSqlite: Readonly<Record<number, string>> = { 6: "LOCKED", 20: "MISMATCH", 25: "RANGE" }

const ofReason: Readonly<Record<DatabaseError["reason"], string>> = {
  Statement: "ERROR",
  Constraint: "CONSTRAINT",
  Condition: "CONSTRAINT",
  Refused: "AUTH",
  Limit: "TOOBIG",
  TimeLimit: "INTERRUPT",
  Full: "FULL",
  Migration: "ERROR",
  Conflict: "BUSY",
  NoDatabase: "CANTOPEN"
}

/**
 * SQLite's codes for Titan's errors, by the error's tag. Errors that aren't listed are temporary
 * and become `SQLITE_BUSY`, so that a client may retry them as it would for a locked file.
 */
const ofTag: Readonly<Record<string, string>> = {
  Forbidden: "AUTH",
  Unauthorized: "AUTH",
  TooLarge: "TOOBIG",
  DiskFull: "FULL",
  Malformed: "ERROR"
}

export const unknownOutcome = (cause: string): LibsqlError =>
  problem(
    "OUTCOME_UNKNOWN",
    `the outcome is unknown, so repeat the write only if a unique column refuses a second copy: ${cause}`
  )

export const fromError = (error: SqlFailure | LibsqlError): LibsqlError => {
  if (error._tag === "LibsqlError") return error
  if (error._tag === "DatabaseError") {
    // Remove the prefix with which Titan states the outcome, such as "not applied". Client
    // libraries need SQLite's own message, because they parse it for the names of constraints and
    // columns.
    const message = error.code === undefined ? error.message : withoutOutcome(error.message)
    return problem(`SQLITE_${ofSqlite[(error.code ?? 0) & 0xff] ?? ofReason[error.reason]}`, message)
  }
  const isUnknown = "outcome" in error && error.outcome === "unknown"
  return isUnknown ? unknownOutcome(error.message) : problem(`SQLITE_${ofTag[error._tag] ?? "BUSY"}`, error.message)
}
