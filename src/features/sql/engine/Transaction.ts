/**
 * One transaction of the writer, the leader's SQLite connection for writes, from its first
 * statement to its commit.
 *
 * A "libSQL stream" is a client's session in the libSQL protocol, which behaves like a connection
 * of its own. The "recorder" records changed rows for watches, with temporary triggers.
 */
import type { Failure, Statement, StatementResult, Work } from "../model/Messages.ts"
import { codeOf, nameLacksPrefix, quoted } from "../model/SqlText.ts"
import {
  counters,
  mentionsOwn,
  onlyInTransaction,
  otherFiles,
  ownNames,
  ownPrefix,
  pragmaNames,
  totalChanges
} from "./Authorizer.ts"
import type { ChangeRecorder } from "./ChangeRecorder.ts"
import { type Budget, type Connection, countTypes, type Prepared } from "./Connection.ts"
import { changingRows, changingSchema, Execution } from "./Execution.ts"
import { codeOf as errorCodeOf, fullCode, Refusal, toFailure } from "./Failures.ts"
import { findViolations, noViolations, refuseAdded, type Violations } from "./ForeignKeys.ts"
import { endImport, importUpload } from "./imports/Importer.ts"
import { checkClock, type SeededFunctions } from "./SeededFunctions.ts"
import type { SpaceLimit } from "./SpaceLimit.ts"
import { calledBy } from "./StatementCost.ts"

export interface Parts {
  readonly connection: Connection
  readonly recorder: ChangeRecorder | undefined
  /** Present if the time and the random numbers come from the request. */
  readonly functions: SeededFunctions | undefined
  readonly room: SpaceLimit
}

/**
 * Refuses to rename a table to a reserved name. The authorizer can't, because SQLite doesn't tell
 * it the new name.
 */
const checkNewName = ({ compiled: { sourceSQL } }: Prepared): void => {
  const name = /\brename\s+to\s+([^]*)/i.exec(sourceSQL)?.[1] ?? ""
  if (!/\brename\s+to\b/i.test(codeOf(sourceSQL))) return
  if (mentionsOwn(name)) throw new Refusal("Refused", ownNames)
  if (/^\W?pragma_/i.test(name)) throw new Refusal("Refused", pragmaNames)
}

/**
 * Refuses to drop a table if that would delete or change rows that refer to it. Tools send
 * `pragma foreign_keys = off` before they rebuild a table, but some send it on another libSQL
 * stream, where it doesn't apply to the drop.
 */
const checkReferringRows = (connection: Connection, table: string): void => {
  const referring = `select name, "from" from sqlite_schema, pragma_foreign_key_list(name)
    where type = 'table' and "table" = ?1 collate nocase and name <> ?1 and on_delete not in ('NO ACTION', 'RESTRICT')`
  for (const { from, name } of connection.own(referring).all(table)) {
    const rows = `select 1 from main.${quoted(String(name))} where ${quoted(String(from))} is not null`
    if (connection.database.prepare(rows).get() === undefined) continue
    const advice = `empty ${name} first, or send pragma foreign_keys = off on the same stream, before begin`
    throw new Refusal("Refused", `dropping ${table} would delete or change rows of ${name}; ${advice}`)
  }
}

/**
 * Returns true if the default of a column may call `changes()` or `last_insert_rowid()`. It
 * searches the schema's text, because SQLite before 3.54 hides a default from the authorizer.
 */
const mayCountInDefault = (connection: Connection): boolean =>
  connection.perSchema("counters in defaults", () => {
    const definitions = "select sql from sqlite_schema union all select sql from temp.sqlite_schema"
    const call = /^create\s[^]*\bdefault\b[^]*(?:changes|last_insert_rowid)\W*\(/i
    return connection.own(definitions).all().some(({ sql }) => call.test(String(sql)))
  })

/**
 * The counter functions, such as `changes()`, that a statement calls. `own` has those that it calls
 * itself, and `all` also has those that its triggers call.
 */
interface Calls {
  readonly own: ReadonlySet<string | undefined>
  readonly all: ReadonlySet<string | undefined>
}

const knownCalls = new WeakMap<Prepared, Calls>()

const callsOf = (connection: Connection, prepared: Prepared): Calls => {
  const known = knownCalls.get(prepared)
  if (known !== undefined) return known
  const program = connection.programOf(prepared)
  const names = program.map(calledBy).map((name) => counters.has(name ?? "") ? name : undefined)
  // The statement's program comes first. Each trigger's program counts from 0 again.
  const end = program.findIndex(({ addr }, i) => addr < i)
  const calls = { own: new Set(end < 0 ? names : names.slice(0, end)), all: new Set(names) }
  knownCalls.set(prepared, calls)
  return calls
}

export class Transaction extends Execution {
  readonly #parts: Parts
  readonly #isMigration: boolean
  /** True if the transaction consists of one statement. */
  readonly #isSingle: boolean
  readonly #stream: Work["stream"]
  /**
   * True if this transaction is a savepoint in a SQLite transaction that several writes share. See
   * `SharedCommit.ts`.
   */
  readonly #sharesCommit: boolean
  /** True for a migration whose commit checks the foreign keys. */
  readonly #checksKeys: boolean
  /** The violations of foreign keys that existed before the first statement. */
  #violations: Violations | undefined
  #isCommitted = false
  #usesTemporary = false
  #hasChanges = false
  mayWrite = false
  /**
   * If true, a statement that a size limit or a refusal stops is undone, so that the transaction
   * can go on.
   */
  undoesLargeResults = false
  /** True if the latest statement has not run, or was undone after a size limit or a refusal. */
  isUndone = false
  /** The milliseconds that the transaction's statements have taken so far. */
  spentMs = 0

  constructor(parts: Parts, work: Work, isSingle: boolean, sharesCommit = false) {
    const { isMigration = false, isUnchecked = false, stream } = work
    const { connection } = parts
    if (isMigration) connection.database.exec("pragma foreign_keys = off")
    connection.own(sharesCommit ? "savepoint member" : "begin").run()
    super(connection, parts.recorder)
    this.#parts = parts
    this.#isSingle = isSingle
    this.#sharesCommit = sharesCommit
    this.#stream = stream
    this.#checksKeys = isMigration && !isUnchecked
    if (stream !== undefined && stream.lastInsertRowid !== 0) connection.setCounters(1, stream.lastInsertRowid)
    this.#isMigration = connection.authorizer.isMigration = isMigration
    // A migration commits even without a write, because its commit checks the foreign keys.
    this.mayWrite = isMigration
    parts.recorder?.begin(!isSingle)
  }

  get isMigration(): boolean {
    return this.#isMigration
  }

  /**
   * Runs a statement in a savepoint, so that it can be undone if a size limit or a refusal stops
   * it. Its changes could otherwise remain: SQLite changes all rows before it returns the first,
   * and may keep the earlier rows when a value is too large.
   */
  protected override undoable<A>(prepared: Prepared, statement: Statement, run: () => A): A {
    this.isUndone = false
    if (!this.undoesLargeResults && statement.seen?.code === undefined) return run()
    const control = (action: string): void => {
      if (prepared.mayWrite) this.#controlSavepoint(action)
    }
    control("savepoint")
    try {
      return run()
    } catch (error) {
      const { reason } = this.failure(error, 0)
      this.isUndone = reason === "Limit" || reason === "Refused"
      if (this.isUndone) control("rollback to")
      throw error
    } finally {
      control("release")
    }
  }

  /**
   * Runs a savepoint statement, and restores `changes()` and `last_insert_rowid()`. A savepoint
   * makes full-text tables flush their index, which changes both.
   */
  #controlSavepoint(action: string): void {
    const { connection } = this
    if (!connection.database.isTransaction) return
    const { changes, lastInsertRowid } = connection.counters()
    const after = connection.own(`${action} ${ownPrefix}`).run()
    if (after.changes === changes && after.lastInsertRowid === lastInsertRowid) return
    connection.setCounters(changes, lastInsertRowid)
  }

  protected override isWrite({ mayWrite }: Prepared): boolean {
    return mayWrite
  }

  protected override failure(error: unknown, position: number): Failure {
    return toFailure(errorCodeOf(error) === fullCode ? this.#parts.room.explainFull() : error, position)
  }

  #check(prepared: Prepared): void {
    const { droppedTable, keyword, readsCounter, usesTemporary } = prepared
    if (keyword === "drop" && droppedTable !== undefined && this.#stream !== undefined && !this.#isMigration) {
      checkReferringRows(this.connection, droppedTable)
    }
    // Refuse `begin`, `commit` and `end` from a libSQL stream. In a migration, the authorizer skips
    // these statements, so the stream would report a commit that never happened.
    if (this.#stream !== undefined && /^(?:begin|commit|end)$/.test(keyword)) {
      throw new Refusal("Refused", "this form of begin or commit is not possible; leave out the transaction's name")
    }
    if (keyword === "alter") checkNewName(prepared)
    if (keyword === "vacuum" && /\binto\b/i.test(prepared.compiled.sourceSQL)) throw new Refusal("Refused", otherFiles)
    if (usesTemporary && this.#isSingle) {
      throw new Refusal("Refused", onlyInTransaction("a temporary table, view or trigger"))
    }
    if (keyword === "savepoint" && this.#isSingle) throw new Refusal("Refused", onlyInTransaction("a savepoint"))
    if (keyword === "explain" || !(readsCounter || changingRows.has(keyword) && mayCountInDefault(this.connection))) {
      return
    }
    this.#checkCounters(callsOf(this.connection, prepared))
  }

  /**
   * Refuses `changes()` and `last_insert_rowid()` before the transaction's first write, unless a
   * libSQL stream has supplied their values. A trigger gets 0, as on a new connection.
   */
  #checkCounters({ all, own }: Calls): void {
    const { connection } = this
    if (all.has("total_changes")) throw new Refusal("Refused", totalChanges)
    // A savepoint makes full-text tables flush their index now. Otherwise the recorder's triggers
    // would cause that flush inside the statement, where it changes the counters.
    for (const action of ["savepoint", "release"]) this.#controlSavepoint(action)
    const { lastInsertRowid } = connection.counters()
    if (own.has("last_insert_rowid") && lastInsertRowid === 0n && this.#stream === undefined) {
      throw new Refusal("Refused", `${onlyInTransaction("last_insert_rowid()")}, after its insert`)
    }
    if (this.#hasChanges || !all.has("changes")) return
    if (own.has("changes") && this.#stream === undefined) throw new Refusal("Refused", onlyInTransaction("changes()"))
    connection.setCounters(this.#stream?.changes ?? 0, lastInsertRowid)
  }

  protected override step(prepared: Prepared, perform: () => StatementResult): StatementResult {
    this.#check(prepared)
    const { keyword, mayWrite, usesTemporary } = prepared
    const { functions } = this.#parts
    // Every change of the schema counts as a write. `drop … if exists` may find nothing now, but a
    // delayed duplicate of the same request could drop something.
    this.mayWrite ||= mayWrite || changingSchema.has(keyword)
    this.#usesTemporary ||= usesTemporary
    // Treat a write that mentions `rank` as a change of the schema too. It may set an option of a
    // full-text table, which stays in memory after a rollback until the schema is loaded again.
    this.mayChangeSchema ||= changingSchema.has(keyword) || (mayWrite && /\brank\b/i.test(prepared.compiled.sourceSQL))
    functions?.clockReaders.clear()
    const result = perform()
    this.#hasChanges ||= mayWrite && changingRows.has(keyword)
    if (functions !== undefined) checkClock(this.connection, prepared, functions.clockReaders)
    return result
  }

  protected override statement(statement: Statement, budget: Budget): StatementResult {
    // Assume that the statement has had no effect, in case a limit or a refusal stops it before it
    // runs.
    this.isUndone = true
    if (this.#checksKeys) this.#violations ??= findViolations(this.connection)
    if (statement.upload === undefined) return countTypes(super.statement(statement, budget), budget)
    if (!this.#isSingle || !this.#isMigration) throw new Refusal("Refused", "an import must be alone in a migration")
    this.mayChangeSchema = true
    return importUpload(this.connection, this.#parts.recorder, statement.upload)
  }

  #dropTemporary(): void {
    const { connection } = this
    // Drop triggers, views and virtual tables first, which have no root page. Dropping a virtual
    // table also drops the tables that store its data.
    const own = `select type, name from temp.sqlite_schema where type <> 'index' and ${nameLacksPrefix(ownPrefix)}
      order by rootpage > 0, rowid desc`
    connection.database.exec("pragma defer_foreign_keys = on")
    for (const { name, type } of connection.own(own).all()) {
      connection.database.exec(`drop ${type} if exists temp.${quoted(String(name))}`)
    }
  }

  /** Commits the transaction. Throws if a check refuses it, as for a deferred foreign key. */
  commit({ isUnchecked }: Work): void {
    if (this.#isMigration && isUnchecked !== true) {
      refuseAdded(this.#violations ?? noViolations, findViolations(this.connection))
    }
    if (this.#sharesCommit) this.connection.own("release member").run()
    else this.#commitAlone()
    this.#isCommitted = true
  }

  #rollBack(): void {
    this.connection.own(this.#sharesCommit ? "rollback to member" : "rollback").run()
    if (this.#sharesCommit) this.connection.own("release member").run()
  }

  /**
   * Drops the temporary tables and commits. If the commit fails, it restores these tables, because
   * the transaction may go on.
   */
  #commitAlone(): void {
    const { connection } = this
    if (!this.#usesTemporary) return void connection.own("commit").run()
    const wasDeferred = Number(connection.database.prepare("pragma defer_foreign_keys").get()?.["defer_foreign_keys"])
    this.#controlSavepoint("savepoint")
    try {
      this.#dropTemporary()
      connection.own("commit").run()
    } catch (error) {
      // Undo the pragma of `#dropTemporary`, and do so before the rollback. Turning it off clears
      // SQLite's count of deferred violations, and the rollback restores that count. In the other
      // order, a later commit would accept the violations.
      if (wasDeferred === 0) connection.database.exec("pragma defer_foreign_keys = off")
      this.#controlSavepoint("rollback to")
      this.#controlSavepoint("release")
      throw error
    }
  }

  /** Rolls the transaction back unless it has committed, and restores the connection's settings. */
  end(): void {
    const { connection } = this
    if (!this.#isCommitted && connection.database.isTransaction) this.#rollBack()
    connection.authorizer.isMigration = false
    if (this.#isMigration) endImport(connection)
    if (this.#isMigration) connection.database.exec("pragma foreign_keys = on")
    if (this.mayChangeSchema) connection.reload()
  }
}
