/** One transaction of the leader's writer, from its first statement to its commit. */
import type { Failure, StatementResult, Work } from "../model/Messages.ts"
import { codeOf, quoted } from "../model/SqlText.ts"
import type { Connection, Prepared } from "./Connection.ts"
import { changingSchema, Execution } from "./Execution.ts"
import { codeOf as errorCodeOf, exhausted, fullCode, Refusal, toFailure } from "./Failures.ts"
import { checkClock, type Functions } from "./Functions.ts"
import { mentionsOwn, onlyInTransaction, ownNames, ownPrefix, pragmaNames } from "./Guard.ts"
import type { Recorder } from "./Recorder.ts"

export interface Parts {
  readonly connection: Connection
  readonly recorder: Recorder | undefined
  /** Present if the time and the random numbers come from the request. */
  readonly functions: Functions | undefined
  readonly isDiskFull: () => boolean
}

/** The guard doesn't see the new name of a table. */
const checkNewName = ({ compiled: { sourceSQL } }: Prepared): void => {
  const name = /\brename\s+to\s+([^]*)/i.exec(sourceSQL)?.[1] ?? ""
  if (!/\brename\s+to\b/i.test(codeOf(sourceSQL))) return
  if (mentionsOwn(name)) throw new Refusal("Refused", ownNames)
  if (/^\W?pragma_/i.test(name)) throw new Refusal("Refused", pragmaNames)
}

export class Transaction extends Execution {
  readonly #parts: Parts
  readonly #isMigration: boolean
  /** True if the transaction consists of one statement. */
  readonly #isSingle: boolean
  #usesTemporary = false
  #hasChanges = false
  mayWrite = false
  /** The time that its statements have taken. */
  spentMs = 0

  constructor(parts: Parts, { isMigration = false }: Work, isSingle: boolean) {
    const { connection } = parts
    if (isMigration) connection.database.exec("pragma foreign_keys = off")
    connection.own("begin").run()
    super(connection, parts.recorder)
    this.#parts = parts
    this.#isSingle = isSingle
    this.#isMigration = connection.guard.isMigration = isMigration
    parts.recorder?.begin(!isSingle)
  }

  protected override isWrite({ mayWrite }: Prepared): boolean {
    return mayWrite
  }

  protected override failure(error: unknown, position: number): Failure {
    if (errorCodeOf(error) !== fullCode) return toFailure(error, position)
    if (this.#parts.isDiskFull()) throw error
    return toFailure(new Refusal("Limit", exhausted), position)
  }

  #check(prepared: Prepared): void {
    const { counters, keyword, usesTemporary } = prepared
    if (keyword === "alter") checkNewName(prepared)
    if (usesTemporary && this.#isSingle) {
      throw new Refusal("Refused", onlyInTransaction("a temporary table, view or trigger"))
    }
    if (counters.size === 0 || keyword === "create") return
    if (counters.has("changes") && !this.#hasChanges) throw new Refusal("Refused", onlyInTransaction("changes()"))
    if (counters.has("last_insert_rowid") && this.connection.counters().lastInsertRowid === 0n) {
      throw new Refusal("Refused", `${onlyInTransaction("last_insert_rowid()")}, after its insert`)
    }
  }

  protected override step(prepared: Prepared, perform: () => StatementResult): StatementResult {
    this.#check(prepared)
    const { keyword, mayWrite, usesTemporary } = prepared
    const { functions } = this.#parts
    // `drop … if exists` may find nothing now, but a late copy of its request could.
    this.mayWrite ||= mayWrite || changingSchema.has(keyword)
    this.#usesTemporary ||= usesTemporary
    // Virtual tables keep options in memory after a rollback, until the schema is loaded again.
    this.mayChangeSchema ||= changingSchema.has(keyword) || (mayWrite && /\brank\b/i.test(prepared.compiled.sourceSQL))
    functions?.clockReaders.clear()
    const result = perform()
    this.#hasChanges ||= mayWrite && !changingSchema.has(keyword)
    if (functions !== undefined) checkClock(this.connection, prepared, functions.clockReaders)
    return result
  }

  #dropTemporary(): void {
    const { connection } = this
    const own = `select type, name from temp.sqlite_schema where type <> 'index' and name not glob '${ownPrefix}*'
      and name not glob 'sqlite_*' order by rowid desc`
    for (const { name, type } of connection.own(own).all()) {
      connection.database.exec(`drop ${type} if exists temp.${quoted(String(name))}`)
    }
  }

  /** Throws if SQLite refuses the commit, as for a deferred foreign key. */
  commit({ isUnchecked }: Work): void {
    if (this.#isMigration && isUnchecked !== true) this.checkForeignKeys()
    if (this.#usesTemporary) this.#dropTemporary()
    this.connection.own("commit").run()
  }

  /** Takes back what is not committed, and leaves the connection as it was. */
  end(): void {
    const { connection } = this
    if (connection.database.isTransaction) connection.own("rollback").run()
    connection.guard.isMigration = false
    if (this.#isMigration) connection.database.exec("pragma foreign_keys = on")
    if (this.mayChangeSchema) connection.reload()
  }
}
