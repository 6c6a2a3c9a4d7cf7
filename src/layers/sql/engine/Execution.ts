/** Runs the statements of one command or rehearsal, within a transaction of the caller. */
import { Buffer } from "node:buffer"
import { createHash } from "node:crypto"
import { Output } from "../../kv/v2/MessageBytes.ts"
import { answerBytesMax, batchStatementsMax, resultBytesMax } from "../model/Limits.ts"
import type { Failure, Seen, Statement, StatementResult, Work } from "../model/Messages.ts"
import { wholeRealsOf } from "../model/Rows.ts"
import { codeOf, fromStatement } from "../model/SqlText.ts"
import { narrowed, type Value, value } from "../model/Values.ts"
import { argumentsOf, type Budget, type Connection, countersTable, type Prepared } from "./Connection.ts"
import type { Cost } from "./Cost.ts"
import { codeOf as errorCodeOf, fullCode, Refusal, toFailure } from "./Failures.ts"
import type { Functions } from "./Functions.ts"
import { ownPrefix } from "./Guard.ts"
import type { Recorder } from "./Recorder.ts"
import {
  checkClock,
  checkDefinition,
  checkReads,
  checkRowids,
  checkSchema,
  configuresIndex,
  writesVirtualTable
} from "./Rules.ts"

export type Executed =
  | { readonly _tag: "Ran"; readonly results: ReadonlyArray<StatementResult>; readonly mayChangeSchema: boolean }
  | { readonly _tag: "Failed" } & Failure
  | { readonly _tag: "Conflict" }

const noResult: StatementResult = { columns: [], rows: [], changes: 0, lastInsertRowid: 0 }

const changingRows: ReadonlySet<string> = new Set(["insert", "update", "delete", "replace", "with"])
const changingSchema: ReadonlySet<string> = new Set(["create", "alter", "drop", "analyze"])

const rowBytes = (row: ReadonlyArray<Value>): Uint8Array => {
  const out = new Output()
  for (const one of row) value.write(out, one)
  return out.done()
}

/** Without `order by`, versions of SQLite may return rows in different orders. */
const digestOf = (sql: string, rows: StatementResult["rows"]): Uint8Array => {
  const encoded = rows.map(rowBytes)
  if (rows.length > 1 && !/\border\s+by\b/i.test(codeOf(sql))) encoded.sort(Buffer.compare)
  return encoded.reduce((hash, row) => hash.update(row), createHash("sha256")).digest().subarray(0, 16)
}

const isAsSeen = (seen: Seen, sql: string, { changes, lastInsertRowid, rows }: StatementResult): boolean =>
  seen.code === undefined
  && (seen.changes ?? changes) === changes
  && (seen.lastInsertRowid ?? lastInsertRowid) === lastInsertRowid
  && (seen.digest === undefined || Buffer.compare(seen.digest, digestOf(sql, rows)) === 0)

/** The `.dump` of sqlite3 has this statement, which needs a writable schema. */
const createsSequence = /^CREATE TABLE IF NOT EXISTS sqlite_sequence\(name,seq\);/

const exhausted = "a table has used up its rowids or segments; lower its number in sqlite_sequence, or optimize it"

export class Execution {
  readonly #connection: Connection
  readonly #recorder: Recorder
  readonly #functions: Functions
  /** Set for a rehearsal, which collects the cost of each statement. */
  readonly #costs: Array<Cost> | undefined
  #mayChangeSchema = false
  #hasVirtualWrites = false
  /** SQLite's message for a statement that it could not compile, and that should have run. */
  uncompiled: string | undefined

  /** Creates the table that `run` needs. */
  static prepare({ database }: Connection): void {
    database.exec(`create temp table ${countersTable} (id integer primary key)`)
  }

  constructor(connection: Connection, functions: Functions, recorder: Recorder, costs?: Array<Cost>) {
    this.#functions = functions
    this.#recorder = recorder
    this.#connection = connection
    this.#costs = costs
  }

  get mayChangeSchema(): boolean {
    return this.#mayChangeSchema
  }

  #failure(error: unknown, position: number): Failure {
    const isExhausted = this.#connection.isInMemory && errorCodeOf(error) === fullCode
    return toFailure(isExhausted ? new Refusal("Limit", exhausted) : error, position)
  }

  #compile<A>({ seen }: Statement, prepare: () => A): A {
    try {
      return prepare()
    } catch (error) {
      if (errorCodeOf(error) === 1 && seen?.code === undefined) this.uncompiled = (error as Error).message
      throw error
    }
  }

  #perform(prepared: Prepared, statement: Statement, budget: Budget): StatementResult {
    const connection = this.#connection
    const { columns, compiled, keyword } = prepared
    const rows = columns.length === 0 ? [] : connection.rows(prepared, statement, budget)
    if (keyword === "select") return { ...noResult, columns, rows }
    const counted = columns.length === 0
      ? connection.guarded(() => compiled.run(...argumentsOf(statement)), keyword === "pragma")
      : connection.counters()
    const isChange = changingRows.has(keyword) && (keyword !== "with" || connection.costOf(prepared).isWrite)
    const lastInsertRowid = narrowed(BigInt(counted.lastInsertRowid))
    return { columns, rows, changes: isChange ? Number(counted.changes) : 0, lastInsertRowid }
  }

  #checkRows(prepared: Prepared): void {
    checkClock(this.#connection, prepared, this.#functions.clockReaders)
    if (!changingRows.has(prepared.keyword)) return
    checkRowids(this.#connection, prepared)
    this.#hasVirtualWrites ||= writesVirtualTable(this.#connection, prepared)
  }

  #recorded(prepared: Prepared, statement: Statement, budget: Budget): StatementResult {
    if (changingSchema.has(prepared.keyword)) {
      return this.#recorder.changeSchema(prepared, () => this.#step(prepared, statement, budget))
    }
    if (changingRows.has(prepared.keyword)) this.#recorder.beforeChange(prepared)
    return this.#step(prepared, statement, budget)
  }

  #step(prepared: Prepared, statement: Statement, budget: Budget): StatementResult {
    const connection = this.#connection
    const { isRecursive, keyword } = prepared
    if (keyword === "explain") throw new Refusal("Refused", "explain is possible only outside of a transaction")
    // A migration is never brief, and reading its programs would take longer than running them.
    this.#costs?.push(
      connection.guard.isMigration ? { isWrite: true, isBrief: false, isRecursive } : connection.costOf(prepared)
    )
    const isDefinition = changingSchema.has(keyword)
    if (isDefinition) checkDefinition(prepared)
    else if (prepared.mentionsOwn) checkReads(connection, prepared)
    this.#mayChangeSchema ||= isDefinition || prepared.changesStatistics || configuresIndex(connection, prepared)
    if (this.#functions.clockReaders.size > 0) this.#functions.clockReaders.clear()
    let result: StatementResult
    try {
      result = this.#perform(prepared, statement, budget)
    } catch (error) {
      // `or fail` keeps the rows before the error.
      if (this.#failure(error, 0).reason === "Constraint" && connection.database.isTransaction) {
        this.#checkRows(prepared)
      }
      throw error
    }
    // Statements after a change of the schema, or after its rollback, may have other columns.
    if (isDefinition || (this.#mayChangeSchema && keyword === "rollback")) connection.forget()
    if (isDefinition) checkSchema(connection, prepared)
    this.#checkRows(prepared)
    return result
  }

  #statement(statement: Statement, budget: Budget): StatementResult {
    const connection = this.#connection
    if (statement.isScript !== true) {
      return this.#recorded(this.#compile(statement, () => connection.prepare(statement.sql)), statement, budget)
    }
    for (let rest = fromStatement(statement.sql); rest !== "";) {
      const text = rest.replace(createsSequence, "select 1;")
      const [prepared, after] = this.#compile(statement, () => connection.prepareFirst(text))
      this.#recorded(prepared, { sql: "", values: [] }, { bytes: answerBytesMax })
      rest = after
    }
    return noResult
  }

  #checkForeignKeys(): void {
    const broken = this.#connection.own("select * from pragma_foreign_key_check limit 1").get()
    if (broken === undefined) return
    throw new Refusal("Constraint", `a row of ${broken["table"]} refers to a missing row of ${broken["parent"]}`)
  }

  /** Returns the result of a statement, or `undefined` if it is not the one that was seen. */
  #checked(statement: Statement, budget: Budget): StatementResult | undefined {
    const { seen, sql } = statement
    if (seen === undefined) {
      const ran = this.#statement(statement, budget)
      const result = { ...ran, ...wholeRealsOf(ran.rows) }
      const hasDigest = this.#costs !== undefined && result.columns.length > 0
      return hasDigest ? { ...result, digest: digestOf(sql, result.rows) } : result
    }
    try {
      const result = this.#statement(statement, { bytes: answerBytesMax })
      return isAsSeen(seen, sql, result) ? { ...result, columns: [], rows: [] } : undefined
    } catch (error) {
      if (this.#failure(error, 0).code !== seen.code) return undefined
      // `or rollback` has ended the whole transaction.
      if (!this.#connection.database.isTransaction) throw error
      return noResult
    }
  }

  /** After any other outcome than `Ran`, the caller must take the statements back. */
  run({ isMigration = false, isUnchecked = false, statements }: Work): Executed {
    const connection = this.#connection
    const results: Array<StatementResult> = []
    const budget = { bytes: this.#costs === undefined ? resultBytesMax : answerBytesMax }
    this.#recorder.begin(statements)
    // `last_insert_rowid()` and `changes()` must not tell what this connection has run before.
    connection.resetCounters()
    connection.guard.isMigration = isMigration
    try {
      if (statements.length > batchStatementsMax) throw new Refusal("Limit", "the batch has too many statements")
      for (const statement of statements) {
        const result = this.#checked(statement, budget)
        if (result === undefined) return { _tag: "Conflict" }
        results.push(result)
      }
      // A savepoint makes fts5 flush its index, so that its errors belong to this command.
      if (this.#hasVirtualWrites) connection.own(`savepoint ${ownPrefix}_flush`).run()
      if (isMigration && !isUnchecked) this.#checkForeignKeys()
      return { _tag: "Ran", results, mayChangeSchema: this.#mayChangeSchema }
    } catch (error) {
      return { _tag: "Failed", ...this.#failure(error, Math.min(results.length, Math.max(0, statements.length - 1))) }
    } finally {
      connection.guard.isMigration = false
    }
  }
}
