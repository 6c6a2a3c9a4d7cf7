/** Runs the statements of one transaction, which the caller begins and ends. */
import { Buffer } from "node:buffer"
import { digestOf } from "../model/Digests.ts"
import { batchStatementsMax } from "../model/Limits.ts"
import { type Failure, noResult, type Seen, type Statement, type StatementResult } from "../model/Messages.ts"
import { wholeRealsOf } from "../model/Rows.ts"
import { fromStatement } from "../model/SqlText.ts"
import { narrowed } from "../model/Values.ts"
import type { ChangeRecorder } from "./ChangeRecorder.ts"
import { type Budget, type Connection, describe, type Prepared, typesOf } from "./Connection.ts"
import { missingRow, Refusal } from "./Failures.ts"

/**
 * The result of running statements. If one has failed, `results` has the results of those before
 * it. `Conflict` means that a result differs from the one that the client has seen.
 */
export type Executed =
  | { readonly _tag: "Ran"; readonly results: ReadonlyArray<StatementResult>; readonly failure?: Failure }
  | { readonly _tag: "Conflict" }

export const changingRows: ReadonlySet<string> = new Set(["insert", "update", "delete", "replace", "with"])
export const changingSchema: ReadonlySet<string> = new Set(["create", "alter", "drop", "analyze"])

const isAsSeen = (seen: Seen, sql: string, { changes, lastInsertRowid, rows }: StatementResult): boolean =>
  seen.code === undefined
  && (seen.changes ?? changes) === changes
  && (seen.lastInsertRowid ?? lastInsertRowid) === lastInsertRowid
  && (seen.digest === undefined || Buffer.compare(seen.digest, digestOf(sql, rows)) === 0)

/**
 * Matches the statement with which a `.dump` of sqlite3 creates `sqlite_sequence`. It works only
 * with `pragma writable_schema`, so Titan skips it when it runs a script.
 */
const createsSequence = /^CREATE TABLE IF NOT EXISTS sqlite_sequence\(name,seq\);/

export abstract class Execution {
  protected readonly connection: Connection
  readonly #recorder: ChangeRecorder | undefined
  mayChangeSchema = false

  constructor(connection: Connection, recorder: ChangeRecorder | undefined) {
    this.connection = connection
    this.#recorder = recorder
    // Reset `last_insert_rowid()` and `changes()`, so that they don't depend on what this
    // connection has run before.
    connection.resetCounters()
  }

  /**
   * A hook for subclasses, which apply their own checks to a statement and call `perform` to run
   * it.
   */
  protected abstract step(prepared: Prepared, perform: () => StatementResult, statement: Statement): StatementResult

  /**
   * Converts an error to the failure of the statement at `position`. Throws the error again if the
   * statement isn't at fault, as for a full disk.
   */
  protected abstract failure(error: unknown, position: number): Failure

  protected abstract isWrite(prepared: Prepared): boolean

  protected compile<A>(_: Statement, prepare: () => A): A {
    return prepare()
  }

  /**
   * Calls `run`, which runs the statement. This is a hook: `Transaction` overrides it to undo a
   * statement that is stopped halfway, for example because a value or the result is too large.
   */
  protected undoable<A>(_prepared: Prepared, _statement: Statement, run: () => A): A {
    return run()
  }

  #perform(prepared: Prepared, statement: Statement, budget: Budget): StatementResult {
    const { connection } = this
    const { columns, compiled, keyword } = prepared
    const rows = columns.length === 0
      ? []
      : this.undoable(prepared, statement, () => connection.rows(prepared, statement, budget))
    if (keyword === "select") return { ...noResult, columns, rows }
    const run = () =>
      connection.withValues(compiled, statement, (values) => compiled.run(...values), keyword === "pragma")
    const counted = columns.length === 0 ? this.undoable(prepared, statement, run) : connection.counters()
    const isChange = changingRows.has(keyword) && (keyword !== "with" || this.isWrite(prepared))
    const lastInsertRowid = narrowed(BigInt(counted.lastInsertRowid))
    // Drop the compiled statements, because their columns may differ after a change of the schema,
    // or after its rollback.
    if (changingSchema.has(keyword) || (this.mayChangeSchema && keyword === "rollback")) connection.forget()
    return { columns, rows, changes: isChange ? Number(counted.changes) : 0, lastInsertRowid }
  }

  #recorded(prepared: Prepared, statement: Statement, budget: Budget): StatementResult {
    const perform = (): StatementResult => this.#perform(prepared, statement, budget)
    const step = (): StatementResult =>
      this.step(prepared, () => this.#recorder?.follow(prepared, perform) ?? perform(), statement)
    if (changingSchema.has(prepared.keyword)) return this.#recorder?.changeSchema(prepared, step) ?? step()
    if (changingRows.has(prepared.keyword)) this.#recorder?.beforeChange(prepared)
    return step()
  }

  protected statement(statement: Statement, budget: Budget): StatementResult {
    const { connection } = this
    if (statement.isScript !== true) {
      const prepared = this.compile(statement, () => connection.prepare(statement.sql))
      if (statement.isDescribed === true) return describe(prepared, statement)
      const result = this.#recorded(prepared, statement, budget)
      return statement.isTyped === true ? { ...result, ...typesOf(prepared, statement) } : result
    }
    for (let rest = fromStatement(statement.sql); rest !== "";) {
      const text = rest.replace(createsSequence, "select 1;")
      const [prepared, after] = this.compile(statement, () => connection.prepareFirst(text))
      this.#recorded(prepared, { sql: "", values: [] }, { bytes: connection.bytesMax })
      rest = after
    }
    return noResult
  }

  /**
   * Runs a statement. Returns `undefined` if the statement is a replay, and its result differs from
   * the one that the client got earlier (`statement.seen`).
   */
  #checked(statement: Statement, budget: Budget): StatementResult | undefined {
    const { seen, sql } = statement
    if (seen === undefined) {
      const ran = this.statement(statement, budget)
      return ran.rows.length === 0 ? ran : { ...ran, ...wholeRealsOf(ran.rows) }
    }
    try {
      const result = this.statement(statement, { bytes: this.connection.bytesMax })
      return isAsSeen(seen, sql, result) ? { ...result, columns: [], rows: [] } : undefined
    } catch (error) {
      if (this.failure(error, 0).code !== seen.code) return undefined
      // The statement has failed as the client saw it fail, so the replay can go on. But it can't
      // if the failure has ended the whole transaction, as `insert or rollback` does.
      if (!this.connection.database.isTransaction) throw error
      return noResult
    }
  }

  checkForeignKeys(): void {
    const broken = this.connection.own("select * from pragma_foreign_key_check limit 1").get()
    if (broken === undefined) return
    throw missingRow(broken["table"], broken["parent"])
  }

  /**
   * Runs statements until one fails. Their results may have at most `bytesMax` bytes in total. If
   * all succeed, it calls `finish` with that total.
   */
  run(statements: ReadonlyArray<Statement>, bytesMax: number, finish: (bytes: number) => void): Executed {
    const results: Array<StatementResult> = []
    const budget = { bytes: bytesMax }
    try {
      if (statements.length > batchStatementsMax) throw new Refusal("Limit", "the batch has too many statements")
      for (const statement of statements) {
        const result = this.#checked(statement, budget)
        if (result === undefined) return { _tag: "Conflict" }
        results.push(result)
      }
      finish(bytesMax - budget.bytes)
      return { _tag: "Ran", results }
    } catch (error) {
      const position = Math.min(results.length, Math.max(0, statements.length - 1))
      return { _tag: "Ran", results, failure: this.failure(error, position) }
    }
  }
}
