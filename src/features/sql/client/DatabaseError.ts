/** The errors of statements. */
import * as Schema from "effect/Schema"
import type { StoreError } from "../../../layers/kv/client/StoreErrors.ts"
import * as ErrorIdentity from "../../../services/errors/ErrorIdentity.ts"
import * as ErrorResponse from "../../../services/errors/ErrorResponse.ts"
import { withoutOutcome } from "../../../services/errors/OutcomePrefix.ts"
import { Malformed } from "../../../services/machine/encoding/Reply.ts"
import * as RepeatedCallback from "../../../services/machine/requests/RepeatedCallback.ts"
import type { ProposeError, ReadError } from "../../../services/RaftClient.ts"
import { type Failure, reasons } from "../model/Messages.ts"

/**
 * The database refused a statement or a transaction, and nothing was changed.
 *
 * **Details**
 *
 * - `Statement`: SQLite can't run it, for example because a table is missing.
 * - `Constraint`: a row would violate a constraint, such as `unique`.
 * - `Refused`: the statement needs another file or a connection of its own, as `attach` does. Or it
 *   needs the write lock, which an enclosing transaction holds.
 * - `Limit`, `TimeLimit`: it returns too much, or takes too long.
 * - `Full`: the database (`bytesMax`) or the leader's disk has no room for it.
 * - `Migration`: a migration of the server has failed, or is not applied yet.
 * - `Conflict`: other writes changed what the transaction had read. Run it again.
 * - `Condition`: a condition of `require` is false.
 * - `NoDatabase`: the servers have no database with this name.
 *
 * @category errors
 * @since 0.2.0
 */
export class DatabaseError extends Schema.TaggedError<DatabaseError>()("DatabaseError", {
  reason: Schema.Literals([...reasons, "Conflict", "Condition", "NoDatabase"]),
  message: Schema.String,
  /** SQLite's extended result code, such as 2067 for a unique constraint. */
  code: Schema.optionalKey(Schema.Int),
  /** The position of the statement in its batch, from 0. */
  position: Schema.optionalKey(Schema.Int),
  outcome: Schema.tag("not-applied")
}) {
  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this, "reason")
  }
}

ErrorIdentity.share({ DatabaseError })

/**
 * The errors of statements and transactions.
 *
 * @category errors
 * @since 0.2.0
 */
export type SqlFailure = DatabaseError | ProposeError | ReadError | Malformed | StoreError

/**
 * Matches special spaces and curly quotes, which get into SQL that is copied from web pages and
 * word processors. SQLite takes them for letters of a name.
 */
const lookalike = /[\u00a0\u200b\u202f\u2018\u2019\u201c\u201d]/

/** Advice for those errors of SQLite that have a different remedy in Titan. */
const remedies: ReadonlyArray<readonly [RegExp, string]> = [
  [/^cannot VACUUM from within/, "run vacuum alone, because a batch, migration or file is one transaction"],
  [/^string or blob too big/, "a text, blob or row has at most 32 MiB"],
  [/^no such module: /, "check the name, or give every server the extension (extensions, --database-extension)"],
  [/^(?:no such|unknown) function: /, "check the name, or give every server the function or its extension"]
]

const withHint = ({ message, reason }: Failure): string => {
  const found = reason === "Statement" ? lookalike.exec(message)?.[0] : undefined
  if (found === undefined) {
    const remedy = remedies.find(([pattern]) => pattern.test(message))
    return remedy === undefined ? message : `${message}; ${remedy[1]}`
  }
  const code = found.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")
  return `${message}; replace the character U+${code} with a plain space or quote`
}

const placeOf = (position: number): string => `statement ${position + 1}: `

/** Returns the position of the statement that has failed, if it was part of a batch. */
export const positionOf = (error: SqlFailure): number | undefined => "position" in error ? error.position : undefined

/** Returns an error's message without its prefixes, such as "not applied: statement 2: ". */
export const detailOf = (error: SqlFailure): string => {
  const position = positionOf(error)
  return withoutOutcome(error.message).slice(position === undefined ? 0 : placeOf(position).length)
}

/** Returns the error for a statement of a batch that the client can't send. */
export const invalidAt = (position: number, problem: string): Malformed =>
  new Malformed({ reason: "Unencodable", message: `not applied: ${placeOf(position)}${problem.trimEnd()}`, position })

/** Returns the error for the failure of a statement. `isInBatch` adds its position. */
export const fromFailure = (failure: Failure, isInBatch = false): DatabaseError => {
  const { code, position, reason } = failure
  return new DatabaseError({
    reason,
    message: `not applied: ${isInBatch ? placeOf(position) : ""}${withHint(failure)}`,
    ...(code === 0 ? {} : { code }),
    ...(isInBatch ? { position } : {})
  })
}

export const full = (name: string): DatabaseError =>
  new DatabaseError({
    reason: "Full",
    message:
      `not applied: the database ${name} has no room for this write; delete rows or drop tables first, or raise its bytesMax (--database-bytes-max) on every server`
  })

export const lostLock = (): DatabaseError =>
  new DatabaseError({
    reason: "Conflict",
    message: "not applied: this transaction lost the write lock, and other writes changed what it had read. "
      + "It was idle for longer than transactionIdleMs (--transaction-idle-ms), or lost its leader; "
      + "run it again, and await no other write to this database within it"
  })

export const nestedWrite = (): DatabaseError =>
  new DatabaseError({
    reason: "Refused",
    message: "not applied: this write needs the write lock, but it began inside another transaction, "
      + "which has that lock; write with the outer transaction (tx instead of db), or after it has ended"
  })

export const repeatedWrite = (): DatabaseError =>
  new DatabaseError({ reason: "Refused", message: RepeatedCallback.message })

export const outdated = (): DatabaseError =>
  new DatabaseError({
    reason: "Conflict",
    message: "not applied: other writes changed what this transaction had read, before its first write, "
      + "after a change of the leader, or after it was idle for transactionIdleMs (--transaction-idle-ms); "
      + "roll back, and run it again"
  })

export const conflict = (attempts: number): DatabaseError =>
  new DatabaseError({
    reason: "Conflict",
    message: `not applied: other writes changed what this transaction had read${
      attempts > 1 ? `, in each of ${attempts} attempts. Check that its function writes only with tx` : ""
    }; ${attempts > 1 ? "then " : ""}run it again, or let it read fewer rows that others change`
  })
