/** Makes the transactions of a database behave like one connection to SQLite. */
import * as Effect from "effect/Effect"
import { databaseReason } from "../../services/ReleasedTexts.ts"
import { type Access, unexpected } from "../sql/client/Access.ts"
import { conflict, fromFailure, type SqlFailure } from "../sql/client/DatabaseError.ts"
import { OpenTransaction, repeatedBytes, repeatedSteps, sizeOf } from "../sql/client/OpenTransaction.ts"
import * as Writes from "../sql/client/Writes.ts"
import { longHoldMs } from "../sql/model/Limits.ts"
import { isCatchable, noResult, type Statement, type StatementResult } from "../sql/model/Messages.ts"
import { changesRows, codeOf, keywordOf, mayRead } from "../sql/model/SqlText.ts"
import type { Value } from "../sql/model/Values.ts"
import { fromError, LibsqlError, problem } from "./Errors.ts"
import { keptBytesMax, responseBytesMax } from "./Limits.ts"
import type { Bound, Control } from "./Statements.ts"

/** The state of a connection between its transactions. */
export interface State {
  readonly changes: number
  readonly lastInsertRowid: Value
  readonly hasForeignKeys: boolean
}

interface Transaction {
  readonly steps: OpenTransaction
  readonly isReadOnly: boolean
  /** The open savepoints, if the first one has begun the transaction. */
  readonly savepoints: Array<string> | undefined
  /** The reason why it was taken back. Its further statements must not commit one by one. */
  failure?: string
  /** So many statements go to the leader one by one, to find the one that fails. */
  alone: number
  /** An action of a foreign key may have run, so the steps can't run again without them. */
  mayCascade?: boolean
}

/** The results of the first statements, and the error of the next one. */
interface Ran {
  readonly results: ReadonlyArray<StatementResult>
  readonly error?: SqlFailure
}

type Running = Effect.Effect<Ran, SqlFailure | LibsqlError>

const done: Running = Effect.succeed({ results: [noResult] })

const refuse = (message: string, code = "SQLITE_ERROR"): Running => Effect.fail(problem(code, message))

const mayCascade = ({ sql }: Statement): boolean =>
  (changesRows(sql) || keywordOf(sql) === "with") && /\b(?:delete|update|replace)\b/i.test(codeOf(sql))

/** Returns the statements up to the next one that changes the connection. */
const plainFrom = (pending: ReadonlyArray<Bound>, from: number): Array<Statement> => {
  const to = pending.findIndex(({ control }, i) => i >= from && control !== undefined)
  return pending.slice(from, to < 0 ? undefined : to).map(({ statement }) => statement)
}

export class Connection {
  readonly #access: Access
  #transaction: Transaction | undefined
  state: State
  /** The size of the results in the present response. */
  responseBytes = 0

  constructor(access: Access, state: State) {
    this.#access = access
    this.state = state
  }

  get isAutocommit(): boolean {
    return this.#transaction === undefined
  }

  /** Takes the open transaction back. */
  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    const steps = this.#transaction?.steps
    this.#transaction = undefined
    return steps?.release ?? Effect.void
  })

  #options(isReadOnly = false): Writes.Options {
    const { hasForeignKeys, ...stream } = this.state
    return hasForeignKeys || isReadOnly ? { stream } : { stream, isMigration: true, isUnchecked: true }
  }

  #alone(statement: Statement): Running {
    const write = Writes.send(this.#access, [statement], this.#options())
    if (!mayRead(statement.sql) && statement.isDescribed !== true) return write
    return Effect.flatMap(this.#access.ask({ _tag: "Read", statement }), (outcome): Running => {
      if (outcome._tag === "Done") return Effect.succeed(outcome)
      // Only the writer has `last_insert_rowid()` and `changes()`.
      const isForWriter = outcome._tag !== "Failed" || databaseReason(outcome) === "NeedsWriter"
      return isForWriter ? write : Effect.fail(fromFailure(outcome))
    })
  }

  readonly #send = Effect.fnUntraced(function*(this: Connection, open: Transaction, given: Array<Statement>) {
    const [first, ...others] = (open.alone-- > 0 ? given.slice(0, 1) : given) as [Statement, ...Array<Statement>]
    const { steps } = open
    open.mayCascade ||= given.some(mayCascade)
    const outcome = yield* steps.run(first, ...others)
    if (open.isReadOnly && steps.isWrite) {
      return yield* problem("SQLITE_READONLY", "attempt to write a readonly database")
    }
    if (outcome._tag === "Failed") {
      const error = fromFailure(outcome)
      if (outcome.reason === "TimeLimit" || (others.length === 0 && isCatchable(outcome))) return yield* error
      open.alone = others.length === 0 ? 0 : given.length
      return others.length === 0 ? { results: [], error } : { results: [] }
    }
    if (outcome._tag !== "Open") return yield* conflict(1)
    const { failure, skipped = 0 } = outcome
    const count = 1 + others.length - skipped - Number(failure !== undefined)
    const results = outcome.results.slice(outcome.results.length - count)
    for (const [i, result] of results.entries()) {
      const step = steps.addResult(given[i] as Statement, result)
      // The client has got the rowid, so a second run must have the same.
      if (result.changes > 0) step.seen = { ...step.seen, lastInsertRowid: result.lastInsertRowid }
    }
    if (failure === undefined) return { results }
    steps.add(given[count] as Statement, { code: failure.code })
    return { results, error: fromFailure(failure) }
  })

  /** An error of this effect, unlike one in its result, ends the whole transaction. */
  #within(open: Transaction, statements: Array<Statement>): Running {
    return Effect.tapError(this.#send(open, statements), ({ message }) => {
      open.failure = message
      return open.steps.release
    })
  }

  #commit({ steps }: Transaction): Running {
    if (!steps.needsCommit) return Effect.andThen(this.close, done)
    return Effect.flatMap(Effect.tapError(steps.commit(undefined), () => this.close), (outcome): Running => {
      // After a deferred foreign key has failed, SQLite keeps the transaction open.
      if (outcome._tag === "Failed" && outcome.reason === "Constraint") return Effect.fail(fromFailure(outcome))
      this.#transaction = undefined
      if (outcome._tag === "Failed") return Effect.fail(fromFailure(outcome))
      return outcome._tag === "Done" ? done : outcome._tag === "Conflict" ? conflict(1) : unexpected(outcome)
    })
  }

  #open(isReadOnly: boolean, savepoints?: Array<string>): Effect.Effect<Transaction> {
    return Effect.map(this.#access.circumstances, (given) => {
      const steps = new OpenTransaction(
        this.#access,
        { ...given, ...this.#options(isReadOnly) },
        longHoldMs,
        keptBytesMax
      )
      return this.#transaction = { steps, isReadOnly, alone: 0, savepoints }
    })
  }

  /** A whole transaction needs one request and no turn. If it fails, it runs again in steps. */
  #begin(pending: ReadonlyArray<Bound>, isReadOnly: boolean): Running {
    const opened = Effect.andThen(this.#open(isReadOnly), done)
    const statements = plainFrom(pending, 1)
    const isWhole = statements.length > 0 && pending[statements.length + 1]?.control?.kind === "commit"
    if (!isWhole || isReadOnly || this.responseBytes > responseBytesMax) return opened
    return Writes.send(this.#access, statements, this.#options()).pipe(
      Effect.map(({ results }) => ({ results: [noResult, ...results, noResult] })),
      Effect.catchIf((error) => error._tag === "DatabaseError" && error.reason !== "TimeLimit", () => opened)
    )
  }

  #foreignKeys(isOn: boolean | undefined): Running {
    const open = this.#transaction
    const rows = [[+this.state.hasForeignKeys]]
    if (isOn === undefined) return Effect.succeed({ results: [{ ...noResult, columns: ["foreign_keys"], rows }] })
    if (open === undefined) this.state = { ...this.state, hasForeignKeys: isOn }
    // SQLite ignores the pragma here, and the rebuild of a table then deletes the referring rows.
    else if (!isOn && !open.isReadOnly && open.mayCascade !== true) return Effect.andThen(open.steps.migrate, done)
    return done
  }

  #savepoint(open: Transaction, { kind, name }: Extract<Control, { name: string }>, statement: Statement): Running {
    const { savepoints = [] } = open
    const at = savepoints.lastIndexOf(name)
    if (kind === "release" && at === 0) return this.#commit(open)
    return Effect.tap(this.#within(open, [statement]), ({ error }) => {
      // A savepoint that SQLite refuses has begun no transaction.
      if (error !== undefined) return open.savepoints?.length === 0 ? this.close : Effect.void
      if (kind === "savepoint") savepoints.push(name)
      else if (at >= 0) savepoints.length = kind === "release" ? at : at + 1
      return Effect.void
    })
  }

  /** Runs the first statement, and those that can travel with it. */
  #runFirst(pending: ReadonlyArray<Bound>): Running {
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
        return open ? this.#within(open, plainFrom(pending, 0)) : this.#alone(statement)
      case "begin":
      case "readonly":
        return open
          ? refuse("cannot start a transaction within a transaction")
          : this.#begin(pending, control.kind === "readonly")
      case "commit":
        return open ? this.#commit(open) : refuse("cannot commit - no transaction is active")
      case "foreign keys":
        return this.#foreignKeys(control.isOn)
      case "savepoint":
      case "release":
      case "rollback to":
        if (open) return this.#savepoint(open, control, statement)
        if (control.kind !== "savepoint") return refuse(`no such savepoint: ${control.name}`)
        return Effect.flatMap(this.#open(false, []), (opened) => this.#savepoint(opened, control, statement))
    }
  }

  /** Notes a result, and returns the part that the client wants. */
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

  /** Runs statements until one fails. It takes only as many from `all` as one request can carry. */
  readonly run = Effect.fnUntraced(
    function*(this: Connection, all: Iterator<Bound | LibsqlError>, onResult: (result: StatementResult) => void) {
      for (let next = all.next(); next.done !== true;) {
        // Pauses for heartbeats, because statements may fail here, or return many rows.
        yield* Effect.yieldNow
        if (next.value instanceof LibsqlError) return yield* next.value
        const pending: Array<Bound> = []
        for (let bytes = 0; next.done !== true && !(next.value instanceof LibsqlError); next = all.next()) {
          bytes += sizeOf(next.value.statement)
          if (pending.length > 0 && (bytes > repeatedBytes || pending.length >= repeatedSteps)) break
          pending.push(next.value)
        }
        while (pending.length > 0) {
          const { error, results }: Ran = yield* Effect.tap(this.#runFirst(pending), Effect.yieldNow)
          for (const result of results) onResult(this.#note(pending.shift() as Bound, result))
          if (error !== undefined) return yield* error
        }
      }
    },
    Effect.mapError(fromError)
  )
}
