/**
 * Gives a libSQL client the behaviour of one SQLite connection on a replicated database:
 * autocommit, `begin` and `commit`, savepoints, and counters such as `changes()`.
 */
import * as Effect from "effect/Effect"
import type { Access } from "../../features/sql/client/Access.ts"
import { fromFailure } from "../../features/sql/client/DatabaseError.ts"
import { repeatedBytes, repeatedSteps, sizeOf } from "../../features/sql/client/Transcript.ts"
import * as Writes from "../../features/sql/client/Writes.ts"
import { noResult, type Statement, type StatementResult } from "../../features/sql/model/Messages.ts"
import { databaseReason } from "../../features/sql/model/ReleasedTexts.ts"
import { changesRows } from "../../features/sql/model/SqlText.ts"
import type { Value } from "../../features/sql/model/Values.ts"
import type { LocalDatabase } from "../../features/sql/server/reads/LocalDatabase.ts"
import { fromError, LibsqlError, problem } from "./Errors.ts"
import { idleMs, responseBytesMax } from "./Limits.ts"
import { ReadPhase } from "./ReadPhase.ts"
import { type Bound, type Control, isWellFormed, writes } from "./Statements.ts"
import * as TableRebuilds from "./TableRebuilds.ts"
import { done, type Ran, type Running, Transaction } from "./Transaction.ts"

/** The state of a connection between its transactions. */
export interface State {
  readonly changes: number
  readonly lastInsertRowid: Value
  readonly hasForeignKeys: boolean
}

/** The view that a connection has of the server on which it runs. */
export interface Host {
  readonly database: () => LocalDatabase | undefined
  readonly isStopping: () => boolean
}

const stopping = "not applied: this server is stopping; run the transaction again, at another server"

const afterBegin = (ran: Ran): Ran => ({ ...ran, results: [noResult, ...ran.results] })

const refuse = (message: string, code = "SQLITE_ERROR"): Running => Effect.fail(problem(code, message))

/**
 * Returns the statements from position `from` up to the next control statement, such as `begin` or
 * `commit`.
 */
const plainFrom = (pending: ReadonlyArray<Bound>, from: number): Array<Statement> => {
  const to = pending.findIndex(({ control }, i) => i >= from && control !== undefined)
  return pending.slice(from, to < 0 ? undefined : to).map(({ statement }) => statement)
}

export class Connection {
  readonly #access: Access
  readonly #host: Host
  #transaction: Transaction | undefined
  state: State
  /** The bytes of results collected so far for the current HTTP response. */
  responseBytes = 0

  constructor(access: Access, state: State, host: Host) {
    this.#host = host
    this.#access = access
    this.state = state
  }

  get isAutocommit(): boolean {
    return this.#transaction === undefined
  }

  /** The time for which a server keeps this connection between two requests, in milliseconds. */
  get idleMs(): number {
    return Math.max(idleMs, this.#host.database()?.transactionIdleMs ?? 0)
  }

  /** Rolls back the open transaction. */
  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    const open = this.#transaction
    this.#transaction = undefined
    return open?.close ?? Effect.void
  })

  yieldLock(): void {
    this.#transaction?.yieldLock()
  }

  /**
   * Checks a statement that the client sends alone, on a connection that it closes right
   * afterwards. Refuses the statement if it begins a migration that rebuilds a table and could not
   * finish (`TableRebuilds.ts`).
   */
  checkOnly(sql: string): Effect.Effect<void, LibsqlError> {
    return Effect.mapErrorEager(TableRebuilds.check(this.#access, sql), fromError)
  }

  #options(isReadOnly = false): Writes.Options {
    const { hasForeignKeys, ...stream } = this.state
    return hasForeignKeys || isReadOnly ? { stream } : { stream, isMigration: true, isUnchecked: true }
  }

  #optionsOfSeveral(isReadOnly = false): Writes.Options {
    return { ...this.#options(isReadOnly), keepsResults: true }
  }

  #readPhase(): ReadPhase {
    return new ReadPhase(this.#access, this.#host.database(), this.state)
  }

  #autocommit(statement: Statement): Running {
    const write = Writes.send(this.#access, [statement], this.#options())
    if (writes(statement.sql) && statement.isDescribed !== true) return write
    const read = Effect.flatMap(this.#access.ask({ _tag: "Read", statement }), (outcome) => {
      if (outcome._tag !== "Failed" || databaseReason(outcome) !== "NeedsWriter") return Effect.succeed(outcome)
      // The statement may need this connection's `last_insert_rowid()` or `changes()`. The readers
      // that all clients share don't know these values, so try the statement on a snapshot that is
      // opened with them.
      const reading = this.#readPhase()
      return Effect.ensuring(reading.read(statement), reading.close)
    })
    return Effect.flatMap(read, (outcome): Running => {
      if (outcome?._tag === "Done") return Effect.succeed(outcome)
      return outcome?._tag === "Failed" ? Effect.fail(fromFailure(outcome)) : write
    })
  }

  #commit(open: Transaction): Running {
    const committed = Effect.tapError(open.commit(), () => this.close)
    return Effect.tap(committed, ({ error }) => error === undefined ? this.close : Effect.void)
  }

  #open(isReadOnly: boolean): Effect.Effect<Transaction> {
    return Effect.map(this.#access.circumstances, (given) => {
      const circumstances = { ...given, ...this.#optionsOfSeveral(isReadOnly) }
      return this.#transaction = new Transaction(this.#access, circumstances, this.#readPhase(), isReadOnly)
    })
  }

  /**
   * Runs a whole transaction in one request to the leader, so that the write lock is not held
   * across round trips. `inSteps` is the fallback: it opens the transaction, and sends the
   * statements and the commit in separate requests.
   */
  #whole(statements: ReadonlyArray<Statement>, inSteps: Running): Running {
    let failed: Required<Ran> | undefined
    const run: Access["run"] = (...request) =>
      Effect.map(this.#access.run(...request), (outcome) => {
        if (outcome._tag !== "Failed" && outcome._tag !== "Stopped") return outcome
        failed = { results: outcome._tag === "Stopped" ? outcome.results : [], error: fromFailure(outcome) }
        return { ...outcome, _tag: "Failed" }
      })
    return Writes.send({ ...this.#access, run, hasOneCommand: true }, statements, this.#optionsOfSeveral()).pipe(
      Effect.map(({ results }) => afterBegin({ results: [...results, noResult] })),
      Effect.catchTag("DatabaseError", (cause): Running => {
        if (failed === undefined || cause.reason === "TimeLimit") return Effect.fail(cause)
        // Some failures come only from sending the transaction as one request: its results exceed a
        // limit, or its only statement is refused when it runs alone. `inSteps` has neither
        // problem, so retry with it.
        const mayPass = cause.reason === "Limit" || (cause.reason === "Refused" && statements.length === 1)
        if (mayPass) return inSteps
        const { error, results } = failed
        return Effect.flatMap(this.#open(false), (open) => Effect.map(open.abort(error, results), afterBegin))
      })
    )
  }

  #begin(pending: ReadonlyArray<Bound>, kind: Control["kind"], rollsBack: boolean): Running {
    const statements = this.responseBytes > responseBytesMax ? [] : plainFrom(pending, 1)
    const inSteps = Effect.flatMap(this.#open(kind === "readonly"), (open) => {
      if (kind !== "immediate") return done
      const locked = Effect.flatMap(
        open.lock(statements),
        (ran): Running =>
          statements.length === 0 && ran.error !== undefined ? Effect.fail(ran.error) : Effect.succeed(afterBegin(ran))
      )
      return Effect.tapError(locked, () => this.close)
    })
    if (statements.length === 0 || pending[statements.length + 1]?.control?.kind !== "commit") {
      return this.#host.isStopping() ? refuse(stopping, "SQLITE_BUSY") : inSteps
    }
    const needsLock = kind === "immediate" || (kind === "begin" && statements.some(({ sql }) => writes(sql)))
    if (!needsLock) return inSteps
    // Send the transaction as one request only if the client's batch has a `rollback` for the case
    // of a failure (`rollsBack`). Otherwise a failed statement must leave the transaction open,
    // with its lock.
    if (rollsBack) return this.#whole(statements, inSteps)
    return kind === "immediate" ? inSteps : this.#begin(pending, "immediate", false)
  }

  #foreignKeys(isOn: boolean | undefined): Running {
    const open = this.#transaction
    const rows = [[+this.state.hasForeignKeys]]
    if (isOn === undefined) return Effect.succeed({ results: [{ ...noResult, columns: ["foreign_keys"], rows }] })
    if (open === undefined) this.state = { ...this.state, hasForeignKeys: isOn }
    // SQLite ignores this pragma inside a transaction. With foreign keys still on, a migration that
    // copies a table and drops the old one would delete the rows that refer to that table. So
    // unlike SQLite, turn foreign keys off inside the transaction, if that is still possible.
    else if (!isOn) return open.migrate()
    return done
  }

  #savepoint(open: Transaction, { kind, name }: Extract<Control, { name: string }>, statement: Statement): Running {
    const { isOfSavepoint, savepoints } = open
    const at = savepoints.indexOf(name)
    if (kind === "release" && at === 0 && isOfSavepoint) return this.#commit(open)
    // Before the first write there is nothing to roll back, so the leader needn't see the
    // savepoint.
    const isLocal = !open.hasLock && isWellFormed(statement.sql)
    if (isLocal && kind !== "savepoint" && at < 0) return refuse(`no such savepoint: ${name}`)
    const ran = Effect.map(isLocal ? done : open.write([statement]), (answer) => {
      if (answer.error !== undefined) return answer
      if (kind === "savepoint") savepoints.add({ name, statement })
      else savepoints.unwind(kind, name)
      return answer
    })
    // If this `savepoint` was to begin the transaction and SQLite refused it, close the transaction
    // again.
    return Effect.onExit(ran, () => isOfSavepoint && savepoints.all.length === 0 ? this.close : Effect.void)
  }

  /** Runs the first pending statement, and any later ones that can go in the same request. */
  #runFirst(pending: ReadonlyArray<Bound>, rollsBack: boolean): Running {
    const { control, statement } = pending[0] as Bound
    const open = this.#transaction
    if (control?.kind === "rollback") {
      return open ? Effect.andThen(this.close, done) : refuse("cannot rollback - no transaction is active")
    }
    if (open?.failure !== undefined) {
      const refusal = refuse(`not applied: the transaction has failed; send rollback: ${open.failure}`, "SQLITE_ABORT")
      return control?.kind === "commit" ? Effect.andThen(this.close, refusal) : refusal
    }
    switch (control?.kind) {
      case undefined:
        if (this.responseBytes > responseBytesMax) {
          return refuse(`not applied: the response has over ${responseBytesMax} bytes; ask for less`, "SQLITE_TOOBIG")
        }
        return open ? open.run(plainFrom(pending, 0)) : this.#autocommit(statement)
      case "begin":
      case "immediate":
      case "readonly":
        return open
          ? refuse("cannot start a transaction within a transaction")
          : this.#begin(pending, control.kind, rollsBack)
      case "commit":
        return open ? this.#commit(open) : refuse("cannot commit - no transaction is active")
      case "foreign keys":
        return this.#foreignKeys(control.isOn)
      case "savepoint":
      case "release":
      case "rollback to":
        if (open) return this.#savepoint(open, control, statement)
        if (control.kind !== "savepoint") return refuse(`no such savepoint: ${control.name}`)
        if (this.#host.isStopping()) return refuse(stopping, "SQLITE_BUSY")
        return Effect.flatMap(this.#open(false), (opened) => {
          opened.isOfSavepoint = true
          return this.#savepoint(opened, control, statement)
        })
    }
  }

  /**
   * Updates the connection's counters from a result, and drops the rows unless the client wants
   * them.
   */
  #note({ statement, wantsRows }: Bound, result: StatementResult): StatementResult {
    const { changes, columns, lastInsertRowid, types = [] } = result
    if (changes > 0 || (changesRows(statement.sql) && statement.isDescribed !== true)) {
      this.state = { ...this.state, changes, lastInsertRowid }
    }
    const rows = wantsRows ? result.rows : []
    for (const values of [columns, types, ...rows]) {
      if (values.length > 0) this.responseBytes += sizeOf({ sql: "", values })
    }
    return { ...result, rows, lastInsertRowid: this.state.lastInsertRowid }
  }

  /**
   * Runs the statements of `all` until one fails. Takes them from the iterator in groups that fit
   * into one request to the leader. `rollsBack` is true if the caller will roll the transaction
   * back after a failure.
   */
  readonly run = Effect.fnUntraced(
    function*(
      this: Connection,
      all: Iterator<Bound | LibsqlError>,
      onResult: (result: StatementResult) => void,
      rollsBack: boolean = false
    ) {
      for (let next = all.next(); next.done !== true;) {
        // Yield so that heartbeats can go out. Statements may fail without any wait, or return many
        // rows.
        yield* Effect.yieldNow
        if (next.value instanceof LibsqlError) return yield* next.value
        const pending: Array<Bound> = []
        for (let bytes = 0; next.done !== true && !(next.value instanceof LibsqlError); next = all.next()) {
          bytes += sizeOf(next.value.statement)
          if (pending.length > 0 && (bytes > repeatedBytes || pending.length >= repeatedSteps)) break
          pending.push(next.value)
        }
        while (pending.length > 0) {
          const { error, results }: Ran = yield* Effect.tap(this.#runFirst(pending, rollsBack), Effect.yieldNow)
          for (const result of results) onResult(this.#note(pending.shift() as Bound, result))
          if (error !== undefined) return yield* error
        }
      }
    },
    Effect.mapError(fromError)
  )
}
