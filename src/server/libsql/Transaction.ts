/**
 * One transaction of a libSQL client. It reads from a local snapshot until it needs the write lock,
 * and then runs at the leader. Its transcript records the statements and their results, so that a
 * new leader can repeat the transaction and check that the results are the same.
 */
import * as Effect from "effect/Effect"
import { type Access, unexpected } from "../../features/sql/client/Access.ts"
import { fromFailure, lostLock, type SqlFailure } from "../../features/sql/client/DatabaseError.ts"
import { OpenTransaction } from "../../features/sql/client/OpenTransaction.ts"
import { lockHoldMs } from "../../features/sql/model/Limits.ts"
import {
  isCatchable,
  noResult,
  type Outcome,
  type Statement,
  type StatementResult,
  type Work
} from "../../features/sql/model/Messages.ts"
import { Savepoints } from "../../features/sql/model/Savepoints.ts"
import { changesRows, codeOf, keywordOf } from "../../features/sql/model/SqlText.ts"
import { fromError, type LibsqlError, problem } from "./Errors.ts"
import { keptBytesMax } from "./Limits.ts"
import type { ReadPhase } from "./ReadPhase.ts"
import { writes } from "./Statements.ts"

/** The results of the statements that succeeded, and the error of the one after them, if any. */
export interface Ran {
  readonly results: ReadonlyArray<StatementResult>
  readonly error?: SqlFailure | LibsqlError
}

export type Running = Effect.Effect<Ran, SqlFailure | LibsqlError>

export const done: Running = Effect.succeed({ results: [noResult] })

export interface Savepoint {
  readonly name: string
  readonly statement: Statement
}

type Statements = ReadonlyArray<Statement>

const mayCascade = ({ sql }: Statement): boolean =>
  (changesRows(sql) || keywordOf(sql) === "with") && /\b(?:delete|update|replace)\b/i.test(codeOf(sql))

const readOnly = (): LibsqlError => problem("SQLITE_READONLY", "attempt to write a readonly database")

/**
 * The error for a write in a transaction whose earlier reads are outdated. SQLite's extended code
 * for it, `SQLITE_BUSY_SNAPSHOT`, appears only in the message, because clients retry on the primary
 * code `SQLITE_BUSY`.
 */
const outdated = (): LibsqlError =>
  problem(
    "SQLITE_BUSY",
    "not applied: other writes changed what this transaction had read (SQLITE_BUSY_SNAPSHOT); " +
      "roll back and run it again, or use begin immediate"
  )

/**
 * A statement whose result differs in every run. It is recorded in place of reads whose results
 * can't be compared. A new leader that repeats the transaction then finds a conflict, instead of
 * committing it without checking those reads.
 */
const unrepeatable: Statement = { sql: "select randomblob(16)", values: [] }

/**
 * Replaces a statement in the transcript if that statement failed only because the results of its
 * request were too large together. The statement is then sent again in the next request.
 */
const placeholder: Statement = { sql: "select 1", values: [] }

const send = (steps: OpenTransaction, [first, ...others]: Statements): Effect.Effect<Outcome, SqlFailure> =>
  first === undefined ? steps.lock : steps.run(first, ...others)

export class Transaction {
  readonly #access: Access
  readonly #reading: ReadPhase
  readonly #isReadOnly: boolean
  #circumstances: Omit<Work, "statements">
  /**
   * The leader's side of this transaction. It exists only while the transaction has the write lock.
   */
  #steps: OpenTransaction | undefined
  /**
   * True if a foreign key's action, such as a cascade, may have run. The statements then can't be
   * repeated with foreign keys off.
   */
  #mayCascade = false
  readonly savepoints = new Savepoints<Savepoint>()
  /** True if a `savepoint` statement has begun the transaction, instead of `begin`. */
  isOfSavepoint = false
  /**
   * The reason why the transaction was rolled back after an error. The client's later statements
   * are then refused, because each would otherwise commit on its own.
   */
  failure: string | undefined

  constructor(access: Access, circumstances: Omit<Work, "statements">, reading: ReadPhase, isReadOnly: boolean) {
    this.#access = access
    this.#circumstances = circumstances
    this.#reading = reading
    this.#isReadOnly = isReadOnly
  }

  get hasLock(): boolean {
    return this.#steps !== undefined
  }

  yieldLock(): void {
    this.#steps?.yieldLock()
  }

  readonly #unlock: Effect.Effect<void> = Effect.suspend(() => {
    const steps = this.#steps
    this.#steps = undefined
    return steps?.release ?? Effect.void
  })

  readonly close: Effect.Effect<void> = Effect.suspend(() => Effect.andThen(this.#unlock, this.#reading.close))

  /** Rolls back the whole transaction. */
  abort(error: SqlFailure | LibsqlError, results: Ran["results"] = []): Effect.Effect<Ran> {
    this.failure = error.message
    return Effect.as(this.close, { results, error })
  }

  #addResults(steps: OpenTransaction, given: Statements, results: Ran["results"]): void {
    for (const [i, result] of results.entries()) {
      const step = steps.transcript.addResult(given[i] as Statement, result)
      // The client has seen this rowid. Record it, so that a repetition of the transaction after a
      // change of leader must produce the same one.
      if (result.changes > 0) step.seen = { ...step.seen, lastInsertRowid: result.lastInsertRowid }
    }
  }

  /** Updates this transaction from the leader's answer to the statements `given`. */
  #note(steps: OpenTransaction, given: Statements, outcome: Outcome): Effect.Effect<Ran> {
    this.#mayCascade ||= given.some(mayCascade)
    if (this.#isReadOnly && steps.isWrite) return this.abort(readOnly())
    if (outcome._tag === "Failed" || outcome._tag === "Stopped") {
      const results = outcome._tag === "Stopped" ? outcome.results : []
      const error = fromFailure(outcome)
      // An ordinary SQL error normally leaves the transaction open. If the leader reports one as
      // `Failed` or `Stopped`, SQLite has rolled the transaction back, so abort it here too.
      if (outcome.reason === "TimeLimit" || isCatchable(outcome)) return this.abort(error, results)
      this.#addResults(steps, given, results)
      // If earlier statements of this request had results, the size limit may be exceeded only by
      // all results together. Report no error, so that the caller sends the failed statement again.
      return Effect.succeed(outcome.reason === "Limit" && results.length > 0 ? { results } : { results, error })
    }
    if (outcome._tag !== "Open") return this.abort(lostLock())
    const { failure, skipped = 0 } = outcome
    const count = given.length - skipped - Number(failure !== undefined)
    const results = outcome.results.slice(outcome.results.length - count)
    this.#addResults(steps, given, results)
    if (failure === undefined) return Effect.succeed({ results })
    if (failure.reason === "Limit" && failure.code === 0 && results.length > 0) {
      steps.transcript.add(placeholder, {})
      return Effect.succeed({ results })
    }
    steps.transcript.add(given[count] as Statement, { code: failure.code })
    return Effect.succeed({ results, error: fromFailure(failure) })
  }

  #underLock(steps: OpenTransaction, given: Statements): Effect.Effect<Ran> {
    return Effect.matchEffect(send(steps, given), {
      onSuccess: (outcome) => this.#note(steps, given, outcome),
      onFailure: (error) => error._tag === "TooLarge" ? Effect.succeed({ results: [], error }) : this.abort(error)
    })
  }

  #newSteps(reads: ReadPhase["reads"] = []): OpenTransaction {
    const steps = new OpenTransaction(this.#access, this.#circumstances, {
      holdMs: lockHoldMs,
      keptBytes: keptBytesMax,
      // Release the write lock when this server's connection to the leader closes. Otherwise a
      // crash of this server would block all writes until the idle timeout.
      isTiedToConnection: true
    })
    for (const { seen, statement } of reads) steps.transcript.add(statement, seen)
    for (const { statement } of this.savepoints.all) steps.transcript.add(statement, {})
    return this.#steps = steps
  }

  /**
   * Refuses a write because the snapshot is outdated. If the statement doesn't compile, it reports
   * that error instead, as SQLite does.
   */
  #refuseOutdated([first]: Statements): Running {
    const compiled = first === undefined ? Effect.undefined : this.#reading.read({ ...first, isDescribed: true })
    return Effect.flatMap(
      compiled,
      (outcome) =>
        Effect.fail(outcome?._tag === "Failed" && isCatchable(outcome) ? fromError(fromFailure(outcome)) : outdated())
    )
  }

  readonly #lock = Effect.fnUntraced(function*(this: Transaction, given: Statements) {
    const { isCurrent, reads } = this.#reading
    if (reads !== undefined) {
      const steps = this.#newSteps(reads)
      const outcome = yield* send(steps, given)
      if (outcome._tag !== "Conflict") return yield* this.#note(steps, given, outcome)
      yield* this.#unlock
    }
    // The transaction's earlier reads were too large to keep for the leader to check, or gave
    // different results there, as reads of the clock do. They are still valid if nothing was
    // committed since the snapshot.
    if (!(yield* isCurrent)) return yield* this.#refuseOutdated(given)
    const steps = this.#newSteps()
    const { error } = yield* this.#underLock(steps, [unrepeatable])
    if (error !== undefined) return yield* error
    return (yield* isCurrent) ? yield* this.#underLock(steps, given) : yield* this.#refuseOutdated(given)
  })

  /**
   * Takes the write lock, and runs statements. If that fails, the transaction releases the lock and
   * keeps reading from its snapshot.
   */
  lock(given: Statements): Running {
    return Effect.onError(this.#lock(given), () => this.#unlock)
  }

  /** Runs one or more statements from the start of `given` at the leader. */
  write(given: Statements): Running {
    if (this.#steps !== undefined) return this.#underLock(this.#steps, given)
    const locked = Effect.catchIf(
      this.lock(given),
      ({ _tag }) => _tag !== "LibsqlError" && _tag !== "TooLarge",
      (error) => this.abort(error)
    )
    return Effect.tap(locked, ({ results }) => {
      // A statement that SQLite can't compile takes no lock.
      const hasRun = results.length > 0 || this.#steps?.isWrite === true
      return hasRun ? this.#reading.close : this.#unlock
    })
  }

  /** Runs one or more statements from the start of `given`. The results show how many. */
  run(given: Statements): Running {
    const first = given[0] as Statement
    const isWrite = first.isDescribed !== true && writes(first.sql)
    if (this.hasLock || (isWrite && !this.#isReadOnly)) return this.write(given)
    return Effect.flatMap(this.#reading.read(first), (outcome): Running => {
      if (outcome?._tag === "Done") return Effect.succeed(outcome)
      if (outcome?._tag === "Failed") return Effect.fail(fromFailure(outcome))
      return outcome !== undefined && this.#isReadOnly ? Effect.fail(readOnly()) : this.write(given)
    })
  }

  /**
   * Turns foreign keys off for this transaction, and runs its earlier statements again with foreign
   * keys off. Does nothing if a foreign key's action, such as a cascade, may have run, or if the
   * statements can't be repeated.
   */
  migrate(): Running {
    const steps = this.#steps
    if (this.#isReadOnly || this.#mayCascade || this.#circumstances.isMigration === true) return done
    if (steps?.canRunAgain === false) return done
    this.#circumstances = { ...this.#circumstances, isMigration: true }
    if (steps === undefined) return done
    const relocked = Effect.andThen(steps.migrate, () => this.#underLock(steps, []))
    return Effect.flatMap(relocked, ({ error }) => error === undefined ? done : Effect.fail(error))
  }

  /**
   * Commits. If the result has an `error`, the transaction stays open, as in SQLite after a
   * violation of a deferred foreign key.
   */
  commit(): Running {
    if (this.#steps?.needsCommit !== true) return done
    return Effect.flatMap(this.#steps.commit(undefined), (outcome): Running => {
      if (outcome._tag === "Done") return done
      if (outcome._tag === "Open" && outcome.failure !== undefined) {
        return Effect.succeed({ results: [], error: fromFailure(outcome.failure) })
      }
      if (outcome._tag !== "Failed") return outcome._tag === "Conflict" ? lostLock() : unexpected(outcome)
      const error = fromFailure(outcome)
      return outcome.reason === "Constraint" ? Effect.succeed({ results: [], error }) : Effect.fail(error)
    })
  }
}
