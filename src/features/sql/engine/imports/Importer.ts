/**
 * Copies an uploaded SQLite file into the database, within a migration that is open on the leader.
 * So an import has the lock, the limits and the commit of any other write, and the log gets only
 * the changed pages.
 *
 * It copies tables with their rowids, virtual tables, views, indexes, triggers, `autoincrement`
 * counters, statistics, `user_version` and `titan_migrations`. Tables of the database that the file
 * lacks are kept.
 *
 * These faults only cause a warning: a view, trigger or foreign key that refers to a table which is
 * missing in the uploaded file too, an unquoted name of a missing column, and a foreign key whose
 * parent columns are not unique ("foreign key mismatch").
 *
 * A full-text index can take its text from another table, its `content`. If `--overwrite` replaces
 * that table, and the file lacks the index, the import rebuilds the index. The triggers that
 * maintain the index stay, unless the file has its own.
 */
import { existsSync } from "node:fs"
import { join } from "node:path"
import { counted } from "../../../../services/text/Wording.ts"
import { messageOf } from "../../../../support/Properties.ts"
import { statementBytes } from "../../model/Limits.ts"
import { noResult, type Statement, type StatementResult } from "../../model/Messages.ts"
import { DatabaseSync, ignoreSchemaErrors } from "../../model/Sqlite.ts"
import { codeOf as withoutTexts, quoted } from "../../model/SqlText.ts"
import { uploadFolder } from "../../model/UploadMessages.ts"
import type { ChangeRecorder } from "../ChangeRecorder.ts"
import type { Connection } from "../Connection.ts"
import { codeOf, Refusal, toFailure } from "../Failures.ts"
import {
  blame,
  type Definition,
  definitionsOf,
  folded,
  hasTable,
  isFullText,
  moduleOf,
  nameTaken,
  probeOf,
  problemOf
} from "../FileSchema.ts"
import { findViolations, isMismatch, refuseAdded, type Violation, type Violations } from "../ForeignKeys.ts"
import { loadSchema } from "../MissingFunctions.ts"
import { indexesOver, lostTriggers } from "./ExternalContent.ts"
import { attached, copyAttached, copyConverted } from "./RowCopy.ts"

type Upload = NonNullable<Statement["upload"]>

/** SQLite's codes for a damaged file. */
const damagedCodes: ReadonlySet<number> = new Set([11, 26])

const tooBigCode = 18
const rowAdvice = `a row has at most ${
  statementBytes.max >> 20
} MiB; shorten or delete longer ones in a copy of the file`

const warningsMax = 20

const missingParent = `select "table" from pragma_foreign_key_list(?, 'main')
  where not exists (select 1 from pragma_table_info("table", 'main'))`

const damaged = (fault: unknown): Refusal =>
  new Refusal("Refused", `SQLite finds a fault in it (${fault}); repair it with sqlite3`)

const unusable = (problem: string): Refusal =>
  new Refusal("Refused", `${problem} (change or drop it, or add what it needs to every server)`)

/**
 * Runs `work`. If it fails, throws an error that names the table, view, index or trigger. Errors of
 * the host, such as a full disk, pass through unchanged.
 */
const naming = <A>({ name, type }: Definition, work: () => A): A => {
  try {
    return work()
  } catch (error) {
    const problem = `${type} ${name}: ${toFailure(error, 0).message}`
    throw codeOf(error) === tooBigCode ? new Refusal("Refused", `${problem} (${rowAdvice})`) : unusable(problem)
  }
}

const describeViolation = ({ parent, rows, table }: Violation): string =>
  `the table ${table} has ${
    counted(rows, "reference")
  } to missing rows of ${parent}; pragma foreign_key_check lists them`

const keyCheckOf = (table: string): string => `pragma main.foreign_key_check(${quoted(table)})`

/**
 * Returns true if a definition was already broken in the uploaded file. SQLite keeps a definition
 * whose table or column was dropped, so exports can have one. Only SQLite's error message,
 * `problem`, distinguishes this case from a function or module that the servers lack.
 */
const isOutdated = ({ sql }: Definition, problem: string): boolean => {
  if (isMismatch(problem)) return true
  const missing = /^(?:no such (?:table|column): (?:\w+\.)?|table .+ has no column named )([^"]+)$/.exec(problem)?.[1]
  // SQLite also says "no such table" for a missing table-valued function. So check that the
  // definition doesn't call the missing name.
  const calls = sql.matchAll(/\b(?:(?:into|references)\s+\w+|(\w+)\s*\()/gi)
  return missing !== undefined && Array.from(calls).every(([, name]) => name !== missing)
}

const isRelation = ({ type }: Definition): boolean => type === "table" || type === "view"

class Importer {
  readonly #connection: Connection
  readonly #database: DatabaseSync
  readonly #recorder: ChangeRecorder | undefined
  readonly #source: DatabaseSync
  readonly #definitions: ReadonlyArray<Definition>
  /** The names of the uploaded file's tables and views, in lower case. */
  readonly #names: ReadonlySet<string>
  /** The number of rows of each ordinary table. */
  readonly #rows = new Map<string, number>()

  constructor(connection: Connection, recorder: ChangeRecorder | undefined, source: DatabaseSync) {
    this.#connection = connection
    this.#database = connection.database
    this.#recorder = recorder
    this.#source = source
    loadSchema(source)
    this.#definitions = definitionsOf(source)
    this.#names = new Set(this.#definitions.filter(isRelation).map(({ name }) => folded(name)))
  }

  #ofType(type: Definition["type"]): ReadonlyArray<Definition> {
    return this.#definitions.filter((one) => one.type === type)
  }

  /** Runs a statement under the authorizer, so that the rules for a program's statements apply. */
  #run(sql: string): void {
    const [{ compiled, usesTemporary }] = this.#connection.prepareFirst(sql)
    if (usesTemporary) throw new Refusal("Refused", "it is temporary")
    this.#connection.authorized(() => compiled.run())
  }

  /**
   * Runs `change`, and tells the recorder of changed rows about it. That ends the watches of the
   * tables that `change` drops or fills.
   */
  #changeSchema(keyword: string, change: () => void): void {
    const run = (): void => {
      change()
      this.#connection.forget()
    }
    if (this.#recorder === undefined) return run()
    this.#recorder.changeSchema({ ...this.#connection.prepare("select 1"), keyword }, run)
  }

  #probe(definition: Definition): string | undefined {
    const name = quoted(definition.name)
    return problemOf(() => {
      this.#connection.prepareFirst(probeOf(this.#database, definition))
      // Look for a missing parent table. Foreign keys are off during the import, so only later
      // writes would fail because of it.
      const parent = this.#connection.own(missingParent).get(definition.name)?.["table"]
      if (parent !== undefined) throw new Error(`no such table: ${parent}`)
      if (definition.type === "table") this.#database.prepare(keyCheckOf(definition.name))
      // Run a search to detect a missing tokenizer, because nothing else loads it.
      if (isFullText(definition)) this.#database.exec(`select 1 from main.${name} where ${name} match 'a' limit 1`)
    })
  }

  #checkModules(): void {
    const modules = new Set(
      this.#database.prepare("pragma module_list").all().map(({ name }) => String(name).toLowerCase())
    )
    for (const table of this.#ofType("table")) {
      const module = moduleOf(table)
      if (module === undefined || modules.has(module)) continue
      throw new Refusal(
        "Refused",
        `the table ${table.name} needs the module ${module}; give every server --database-extension PATH`
      )
    }
  }

  /**
   * Drops the tables and views that the file also has. Returns the remaining definitions that
   * worked before the drop, so that the caller can check that they still do.
   */
  #dropTaken(present: ReadonlyArray<Definition>, mayOverwrite: boolean): ReadonlyArray<Definition> {
    const names = this.#names
    const taken = present.filter((one) => isRelation(one) && names.has(folded(one.name)))
      // Drop virtual tables first, because that also drops the tables that store their data.
      .toSorted((a, b) => Number(moduleOf(a) === undefined) - Number(moduleOf(b) === undefined))
    const [first] = taken
    if (first === undefined) return []
    if (!mayOverwrite) throw new Refusal("Refused", nameTaken(first))
    const working = present.filter((one) => !names.has(folded(one.table)) && this.#probe(one) === undefined)
    this.#changeSchema("drop", () => {
      for (const one of taken) naming(one, () => this.#run(`drop ${one.type} if exists main.${quoted(one.name)}`))
    })
    return working
  }

  /**
   * Adds virtual tables as `vacuum` does, without asking their modules. Their data is in ordinary
   * tables, so this works for every module, and for an index without content.
   */
  #addVirtual(tables: ReadonlyArray<Definition>): void {
    // Refuse a definition with a second statement. SQLite before 3.54 ignores it, but loading a
    // later dump would run it, and newer versions would refuse the whole database.
    const forged = tables.find(({ sql }) => /;\s*\S/.test(withoutTexts(sql)))
    if (forged !== undefined) throw unusable(`table ${forged.name}: its definition has several statements`)
    // Create a view in place of each table, so that SQLite checks the name and increments the
    // schema version. The update below turns these views into the virtual tables.
    for (const one of tables) naming(one, () => this.#run(`create view ${quoted(one.name)} as select 1`))
    try {
      ignoreSchemaErrors(this.#database)
      const update = this.#database.prepare(
        "update main.sqlite_schema set type = 'table', sql = ? where type = 'view' and name = ?"
      )
      update.setReadBigInts(true)
      for (const { name, sql } of tables) update.run(sql, name)
    } finally {
      this.#connection.reload()
      this.#database.enableDefensive(true)
    }
  }

  #copyTables(path: string): void {
    const database = this.#database
    const ordinary = this.#ofType("table").filter((one) => moduleOf(one) === undefined)
    for (const one of ordinary) naming(one, () => this.#run(one.sql))
    const isAttached = this.#source.prepare("pragma encoding").get()?.["encoding"] === "UTF-8"
    if (isAttached) database.prepare(`attach ? as ${attached}`).all(path)
    // Lets other cores sort for an index while this one reads the table.
    database.exec("pragma threads = 2")
    for (const one of ordinary) {
      // Check the table first, because SQLite may copy its records without decoding them.
      const check = `pragma ${attached}.quick_check(${quoted(one.name)})`
      const fault = isAttached ? naming(one, () => database.prepare(check).get()?.["quick_check"]) : "ok"
      if (fault !== "ok") throw damaged(fault)
      this.#rows.set(
        one.name,
        naming(
          one,
          () => isAttached ? copyAttached(database, one.name) : copyConverted(database, one.name, this.#source)
        )
      )
    }
    for (const one of this.#ofType("index")) naming(one, () => this.#run(one.sql))
    this.#addVirtual(this.#ofType("table").filter((one) => moduleOf(one) !== undefined))
    for (const one of [...this.#ofType("view"), ...this.#ofType("trigger")]) naming(one, () => this.#run(one.sql))
  }

  /**
   * Copies the rows that describe the imported tables from the file's `sqlite_sequence` or
   * `sqlite_stat1`, replacing the present ones. `key` is the column that holds a table's name.
   */
  #copyFacts(table: string, key: string): void {
    if (!hasTable(this.#source, table) || !hasTable(this.#database, table)) return
    const select = this.#source.prepare(`select * from ${table}`)
    select.setReadBigInts(true)
    const rows = select.all().filter((row) => this.#rows.has(String(row[key])))
    const insert = this.#connection.own(`insert into main.${table} values (${select.columns().map(() => "?").join()})`)
    for (const row of rows) this.#connection.own(`delete from main.${table} where ${key} = ?`).run(String(row[key]))
    for (const row of rows) insert.run(...Object.values(row))
  }

  #copyCounters(): void {
    this.#copyFacts("sqlite_sequence", "name")
    // Create the table `sqlite_stat1`, so that the file's statistics can be copied into it.
    // Analyzing `sqlite_schema` has no other effect.
    if (hasTable(this.#source, "sqlite_stat1")) this.#database.exec("analyze main.sqlite_schema")
    this.#copyFacts("sqlite_stat1", "tbl")
    for (const name of ["user_version", "application_id"]) {
      const number = Number(this.#source.prepare(`pragma ${name}`).get()?.[name])
      if (number !== 0) this.#database.exec(`pragma main.${name} = ${number}`)
    }
  }

  /**
   * Rebuilds the full-text indexes among `kept` whose text comes from a replaced table. Restores
   * the dropped triggers that maintained these indexes, and returns those triggers.
   */
  #renewIndexes(present: ReadonlyArray<Definition>, kept: ReadonlyArray<Definition>): ReadonlyArray<Definition> {
    const indexes = indexesOver(this.#names, kept)
    if (indexes.length === 0) return []
    for (const one of indexes) {
      const name = quoted(one.name)
      naming(one, () => this.#run(`insert into main.${name} (${name}) values ('rebuild')`))
    }
    const dropped = present.filter(({ table }) => this.#names.has(folded(table)))
    const triggers = lostTriggers(indexes, dropped, this.#definitions)
    this.#changeSchema("create", () => {
      for (const one of triggers) naming(one, () => this.#run(one.sql))
    })
    return triggers
  }

  /**
   * Finds the violated foreign keys whose parent table is imported, but whose child table is not.
   */
  #keptViolations(): Violations {
    return findViolations(this.#connection, (table, parent) => !this.#names.has(table) && this.#names.has(parent))
  }

  /** Throws if a definition doesn't work. Returns warnings. */
  #probeAll(kept: ReadonlyArray<Definition>, shadows: ReadonlySet<unknown>): ReadonlyArray<string> {
    const warnings: Array<string> = []
    for (const one of [...this.#definitions, ...kept]) {
      const problem = one.type === "index" || shadows.has(one.table) ? undefined : this.#probe(one)
      if (problem === undefined) continue
      if (kept.includes(one) || !isOutdated(one, problem)) {
        throw unusable(blame(this.#database, one, () => this.#probe(one)))
      }
      warnings.push(
        `statements that use the ${one.type} ${one.name} can fail (${problem}); add what is missing, or change the schema`
      )
    }
    return warnings.slice(0, warningsMax)
  }

  /**
   * Returns the number of rows of a table. For a virtual table, it takes the count of the table
   * `NAME_content` or `NAME_rowid`, which has one row for each row of the virtual table.
   */
  #rowsOf({ name }: Definition): number {
    return ["", "_content", "_rowid"].map((end) => this.#rows.get(name + end)).find((rows) => rows !== undefined) ?? 0
  }

  run(path: string, mayOverwrite: boolean): StatementResult {
    this.#checkModules()
    const present = definitionsOf(this.#database)
    const violations = this.#keptViolations()
    const kept = this.#dropTaken(present, mayOverwrite)
    this.#changeSchema("create", () => this.#copyTables(path))
    this.#copyCounters()
    const restored = this.#renewIndexes(present, kept)
    const listed = this.#database.prepare(
      "select name from pragma_table_list where schema = 'main' and type = 'shadow'"
    )
    const shadows = new Set(listed.all().map(({ name }) => name))
    const outdated = this.#probeAll([...kept, ...restored], shadows)
    // Compare only the counts of violations. If a table that worked before now has a "foreign key
    // mismatch", `#probeAll` has already refused the import.
    refuseAdded(violations, { ...this.#keptViolations(), mismatches: violations.mismatches })
    const violated = findViolations(this.#connection, (table) => this.#names.has(table)).counted
    const warnings = [...outdated, ...violated.slice(0, warningsMax).map(describeViolation)]
    const tables = this.#ofType("table").filter(({ name }) => !shadows.has(name))
    const rows = tables.reduce((sum, one) => sum + this.#rowsOf(one), 0)
    return { ...noResult, rows: [[tables.length, rows], ...warnings.map((text) => [text])] }
  }
}

/**
 * Imports an uploaded file. The result's first row has the numbers of imported tables and rows, and
 * each further row has a warning. The result has no rows if this server lacks the upload. Call
 * `endImport` after the end of the transaction.
 */
export const importUpload = (
  connection: Connection,
  recorder: ChangeRecorder | undefined,
  { id, mayOverwrite }: Upload
): StatementResult => {
  const path = join(uploadFolder(connection.database.location() ?? ""), id)
  if (!/^[\da-f-]+$/.test(id) || !existsSync(path)) return noResult
  let source: DatabaseSync | undefined
  try {
    source = new DatabaseSync(path, { readOnly: true })
    return new Importer(connection, recorder, source).run(path, mayOverwrite)
  } catch (error) {
    // Blame the upload for the damage. Otherwise the server would suspect its own file.
    throw damagedCodes.has(codeOf(error) & 0xff) ? damaged(messageOf(error)) : error
  } finally {
    source?.close()
  }
}

export const endImport = ({ database }: Connection): void => {
  database.exec("pragma threads = 0")
  if (database.location(attached) !== null) database.exec(`detach ${attached}`)
}
