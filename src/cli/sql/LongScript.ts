/**
 * Runs a SQL script that is too long for one request. It sends the statements in several requests,
 * within one transaction that holds the database's write lock.
 */
import * as Effect from "effect/Effect"
import { type Access, unexpected } from "../../features/sql/client/Access.ts"
import { conflict, fromFailure, type SqlFailure } from "../../features/sql/client/DatabaseError.ts"
import { OpenTransaction } from "../../features/sql/client/OpenTransaction.ts"
import { toResult } from "../../features/sql/client/Statements.ts"
import type { Result } from "../../features/sql/Database.ts"
import { lockHoldMs } from "../../features/sql/model/Limits.ts"
import type { Statement, StatementResult } from "../../features/sql/model/Messages.ts"

/**
 * The script is split into requests of at most this many bytes and statements. A statement that is
 * larger has a request of its own.
 */
const requestBytes = 256 << 10
const requestStatements = 5000

/**
 * The number of attempts at a script. The open transaction is rolled back if the leader changes, or
 * if the next request arrives too late.
 */
const attemptsMax = 3

export type Requests = ReadonlyArray<ReadonlyArray<Statement>>

export const toRequests = (statements: ReadonlyArray<Statement>): Requests => {
  const requests: Array<Array<Statement>> = []
  let bytes = 0
  for (const statement of statements) {
    const last = requests.at(-1)
    const size = Buffer.byteLength(statement.sql)
    const hasRoom = last !== undefined && last.length < requestStatements && bytes + size <= requestBytes
    if (hasRoom) last.push(statement)
    else requests.push([statement])
    bytes = hasRoom ? bytes + size : size
  }
  return requests
}

/** Runs the script once. Returns `undefined` if the leader has rolled the transaction back. */
const attempt = Effect.fnUntraced(function*(access: Access, requests: Requests, isMigration: boolean) {
  const given = { ...yield* access.circumstances, isMigration }
  const results: Array<StatementResult> = []
  // `keptBytes: 0` keeps no statements for a replay of the transaction, because a retry runs the
  // whole script again.
  const options = { holdMs: lockHoldMs, keptBytes: 0, isLong: true, isTiedToConnection: true }
  const transaction = new OpenTransaction(access, given, options)
  yield* Effect.addFinalizer(() => transaction.release)
  for (const statements of requests) {
    const outcome = yield* transaction.run(statements[0] as Statement, ...statements.slice(1))
    const failure = outcome._tag === "Open" ? outcome.failure : outcome._tag === "Failed" ? outcome : undefined
    if (failure) return yield* fromFailure({ ...failure, position: results.length + failure.position }, true)
    if (outcome._tag !== "Open" || !outcome.isHeld) return undefined
    for (const statement of statements) transaction.transcript.add(statement, {})
    results.push(...outcome.results)
  }
  const outcome = yield* transaction.commit(undefined)
  if (outcome._tag === "Done") return results.map((one) => toResult(one, outcome.revision))
  if (outcome._tag === "Failed") return yield* fromFailure(outcome)
  return outcome._tag === "Conflict" ? undefined : yield* unexpected(outcome)
}, Effect.scoped)

/**
 * Runs the script, and starts again if the leader rolls the transaction back. If a statement fails,
 * the error's `position` counts from the start of the script, not of its request.
 */
export const run = Effect.fnUntraced(function*(
  access: Access,
  requests: Requests,
  isMigration: boolean
): Effect.fn.Return<ReadonlyArray<Result>, SqlFailure> {
  for (let count = 0; count < attemptsMax; count++) {
    const results = yield* attempt(access, requests, isMigration)
    if (results !== undefined) return results
  }
  return yield* conflict(1)
})
