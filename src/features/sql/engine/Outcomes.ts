/**
 * Turns the results of the statements that the leader has run into the outcomes that clients get.
 */
import { digestOf } from "../model/Digests.ts"
import { resultBytesMax } from "../model/Limits.ts"
import {
  type Failure,
  isCatchable,
  type Outcome,
  replies,
  type Statement,
  type StatementResult,
  type Work
} from "../model/Messages.ts"
import { tooMuch } from "./Connection.ts"
import type { Executed } from "./Execution.ts"
import { Refusal, toFailure } from "./Failures.ts"
import type { Transaction } from "./Transaction.ts"

/** Returns the outcome of a transaction that has ended. The first `skip` statements ran earlier. */
export const toOutcome = (executed: Executed, { keepsResults, statements }: Work, skip = 0): Outcome => {
  if (executed._tag === "Conflict") return executed
  const { failure, results } = executed
  if (failure === undefined) return { _tag: "Done", revision: 0, results }
  // Return no earlier results after `Full`, because a lack of room is the fault of the whole
  // transaction, and not of the last statement.
  const isKept = keepsResults === true && failure.reason !== "Full"
  const kept = isKept ? results.filter((_, i) => statements[skip + i]?.seen === undefined) : []
  return kept.length === 0 ? { _tag: "Failed", ...failure } : { _tag: "Stopped", ...failure, results: kept }
}

/** Refuses a commit whose results are too large for its reply. */
export const largeCommit = (): Refusal =>
  new Refusal("Limit", tooMuch(`${resultBytesMax} bytes`).message, "LargeCommit")

/**
 * Keeps an outcome small enough for the log. A `Stopped` outcome has the results of the statements
 * before the failure. If they exceed `resultBytesMax`, it becomes a plain failure.
 */
export const forLog = (outcome: Outcome): Outcome =>
  outcome._tag === "Stopped" && replies.encode(outcome).length > resultBytesMax
    ? { _tag: "Failed", ...toFailure(largeCommit(), outcome.position) }
    : outcome

/** Returns true if the transaction stays open, because only the statement has failed. */
export const goesOnAfter = (failure: Failure, { isUndone, undoesLargeResults }: Transaction): boolean => {
  if (isCatchable(failure)) return true
  return undoesLargeResults && isUndone && (failure.reason === "Refused" || failure.reason === "Limit")
}

/** Adds the hash of the rows, so that the client need not compute it. */
export const withDigest = (result: StatementResult, statement: Statement | undefined): StatementResult =>
  result.columns.length === 0 ? result : { ...result, digest: digestOf(statement?.sql ?? "", result.rows) }
