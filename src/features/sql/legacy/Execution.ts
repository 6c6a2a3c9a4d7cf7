/** Runs the statements of one command under rules that give all servers the same result. */
import { ownPrefix } from "../engine/Authorizer.ts"
import type { ChangeRecorder } from "../engine/ChangeRecorder.ts"
import type { Connection, Prepared } from "../engine/Connection.ts"
import { changingRows, changingSchema, type Executed, Execution } from "../engine/Execution.ts"
import { codeOf, exhausted, fullCode, Refusal, toFailure } from "../engine/Failures.ts"
import { checkClock, type SeededFunctions } from "../engine/SeededFunctions.ts"
import { resultBytesMax } from "../model/Limits.ts"
import type { Failure, Statement, StatementResult, Work } from "../model/Messages.ts"
import { asModifier, compare, isNewError } from "./OlderSqlite.ts"
import { checkDefinition, checkReads, checkRowids, checkSchema, configuresIndex, writesVirtualTable } from "./Rules.ts"

export class CommandExecution extends Execution {
  readonly #recorder: ChangeRecorder
  readonly #functions: SeededFunctions
  /**
   * True if the statements keep all their changes in memory until the transaction ends. SQLite's
   * error "database or disk is full" can then not come from the disk.
   */
  readonly #isInMemory: boolean
  #hasVirtualWrites = false
  #isFromOlderSqlite = false
  /**
   * SQLite's error message for a statement that doesn't compile here, although it didn't fail when
   * the client ran it before sending the command. This server's SQLite may then be too old for the
   * command.
   */
  uncompiled: string | undefined
  /** Says how this server's SQLite has treated a statement differently than an older one. */
  difference: string | undefined
  /** See `Comparison.computesFormat`. */
  computesFormat = false

  constructor(connection: Connection, functions: SeededFunctions, recorder: ChangeRecorder, isInMemory: boolean) {
    super(connection, recorder)
    this.#functions = functions
    this.#recorder = recorder
    this.#isInMemory = isInMemory
  }

  protected override isWrite(prepared: Prepared): boolean {
    return this.connection.costOf(prepared).isWrite
  }

  protected override failure(error: unknown, position: number): Failure {
    const isExhausted = this.#isInMemory && codeOf(error) === fullCode
    return toFailure(isExhausted ? new Refusal("Limit", exhausted) : error, position)
  }

  protected override compile<A>({ seen }: Statement, prepare: () => A): A {
    try {
      return prepare()
    } catch (error) {
      if (codeOf(error) !== 1 || seen?.code !== undefined) throw error
      this.uncompiled = (error as Error).message
      if (this.#isFromOlderSqlite && isNewError(this.uncompiled)) this.difference ??= `says: ${this.uncompiled}`
      throw error
    }
  }

  #compare(prepared: Prepared, statement: Statement): void {
    const { computesFormat, difference } = compare(this.connection, prepared, statement)
    this.difference ??= difference
    this.computesFormat ||= computesFormat
  }

  #checkRows(prepared: Prepared): void {
    checkClock(this.connection, prepared, this.#functions.clockReaders)
    if (!changingRows.has(prepared.keyword)) return
    checkRowids(this.connection, prepared)
    this.#hasVirtualWrites ||= writesVirtualTable(this.connection, prepared)
  }

  protected override step(prepared: Prepared, perform: () => StatementResult, statement: Statement): StatementResult {
    const { connection } = this
    if (prepared.keyword === "explain") {
      throw new Refusal("Refused", "explain is possible only outside of a transaction")
    }
    const isDefinition = changingSchema.has(prepared.keyword)
    if (isDefinition) checkDefinition(prepared)
    else if (prepared.mentionsOwn) checkReads(connection, prepared)
    this.mayChangeSchema ||= isDefinition || prepared.changesStatistics || configuresIndex(connection, prepared)
    if (this.#isFromOlderSqlite) this.#compare(prepared, statement)
    if (this.#functions.clockReaders.size > 0) this.#functions.clockReaders.clear()
    let result: StatementResult
    // SQLite may compile the definition again while it runs. `checkSchema` refuses its defaults.
    connection.authorizer.allowsCalls = isDefinition && prepared.hasRefusedDefault
    try {
      result = perform()
    } catch (error) {
      // Check the rows of a failed statement too, because `or fail` keeps those before the error.
      if (this.failure(error, 0).reason === "Constraint" && connection.database.isTransaction) this.#checkRows(prepared)
      throw error
    } finally {
      connection.authorizer.allowsCalls = false
    }
    if (isDefinition) checkSchema(connection, prepared)
    this.#checkRows(prepared)
    return result
  }

  /** Runs a command's statements. After a failure or a conflict, the caller must roll them back. */
  runCommand(work: Work, isFromOlderSqlite: boolean): Executed {
    const { connection } = this
    const { isMigration = false, isUnchecked = false, statements } = work
    const [first] = statements
    this.#isFromOlderSqlite = isFromOlderSqlite
    this.#functions.begin(work, isFromOlderSqlite ? asModifier : undefined)
    this.#recorder.begin(statements.length > 1 || first?.isScript === true || first?.seen !== undefined)
    connection.authorizer.isMigration = isMigration
    try {
      return this.run(statements, resultBytesMax, () => {
        // A savepoint makes fts5 flush its index, so that its errors belong to this command.
        if (this.#hasVirtualWrites) connection.own(`savepoint ${ownPrefix}_flush`).run()
        if (isMigration && !isUnchecked) this.checkForeignKeys()
      })
    } finally {
      connection.authorizer.isMigration = false
    }
  }
}
