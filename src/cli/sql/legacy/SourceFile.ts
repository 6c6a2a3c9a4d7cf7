/** Reads a SQLite file, and returns the statements that rebuild it. */
import type { DatabaseSync, SQLOutputValue } from "node:sqlite"
import { contentOf, type Definition as FullDefinition, moduleOf } from "../../../features/sql/engine/FileSchema.ts"
import type { Statement } from "../../../features/sql/model/Messages.ts"
import { quoted } from "../../../features/sql/model/SqlText.ts"
import type { Value } from "../../../features/sql/model/Values.ts"
import { opened } from "../LocalFile.ts"

export type Definition = Omit<FullDefinition, "table">

export const plain = (sql: string, ...values: ReadonlyArray<Value>): Statement => ({ sql, values })

/**
 * Rows are added to one `insert` until it reaches this size or number of values. The limits exist
 * because an insert delays other writes while it runs.
 */
export const insertBytes = 256 << 10
export const insertValues = 8000

/**
 * Matches the SQLite modules whose virtual tables have no rows of their own, so that there is
 * nothing to copy.
 */
const withoutRows = /^(?:fts5vocab|fts4aux|fts3tokenize|dbstat)$/

/** Returns a SQL sum as a balanced tree, because SQLite limits the depth of an expression. */
const sumOf = (terms: ReadonlyArray<string>): string =>
  terms.length < 2
    ? terms[0] ?? "0"
    : `(${sumOf(terms.slice(0, terms.length >> 1))} + ${sumOf(terms.slice(terms.length >> 1))})`

const namesOf = (database: DatabaseSync, table: string): ReadonlySet<unknown> =>
  new Set(database.prepare(`select lower(name) as name from ${table}`).all().map(({ name }) => name))

/**
 * Leaves out shadow tables, which an extension creates by itself for a virtual table. Some
 * extensions don't mark these tables as shadow tables, so this creates the virtual tables in a
 * scratch database to see which other tables appear.
 */
const withoutShadows = (all: ReadonlyArray<Definition>, extensions: ReadonlyArray<string>) => {
  using plainSqlite = opened(":memory:", {}, [])
  using scratch = opened(":memory:", {}, extensions)
  const builtIn = namesOf(plainSqlite, "pragma_module_list")
  const loaded = namesOf(scratch, "pragma_module_list")
  const tables = all.filter((one) => loaded.has(moduleOf(one)) && !builtIn.has(moduleOf(one)))
  for (const { sql } of tables) scratch.prepare(sql).run()
  const created = namesOf(scratch, "sqlite_schema")
  return all.filter((one) => tables.includes(one) || !created.has(one.name.toLowerCase()))
}

/** Collects rows for one `insert`. */
class Insert {
  readonly rows: Array<string> = []
  readonly values: Array<Value> = []
  bytes = 0

  /**
   * Binds a value, and returns its SQL expression. Some values need a cast, because a request can't
   * tell the real 1.0 from the integer 1, and can carry text only as valid UTF-8.
   */
  #bind(value: SQLOutputValue, isSwapped: boolean): string {
    if (value === null) return "null"
    if (Object.is(value, -0)) return "-0.0"
    let bound: Value = value
    let expression: string = Number.isInteger(value) ? "cast(? as real)" : "?"
    if (isSwapped && typeof value === "string") bound = Buffer.from(value, "hex")
    else if (isSwapped && value instanceof Uint8Array) expression = "cast(? as text)"
    this.values.push(bound)
    this.bytes += 9 +
      (typeof bound === "string" ? Buffer.byteLength(bound) : typeof bound === "object" ? bound.length : 0)
    return expression
  }

  add(row: ReadonlyArray<SQLOutputValue>, isSwapped: boolean): void {
    const text = `(${row.map((value) => this.#bind(value, isSwapped)).join()})`
    this.rows.push(text)
    this.bytes += text.length
  }
}

export class SourceFile {
  readonly #database: DatabaseSync
  /**
   * True if `inserts` reads text values as blobs, and blobs as hexadecimal text to tell the two
   * apart. This keeps the exact bytes of a text, because Node would replace invalid UTF-8 in a
   * string. It is false for a UTF-16 file, whose text must be converted to UTF-8.
   */
  readonly #isSwapped: boolean
  /**
   * The file's tables, indexes, views and triggers, in the order of their creation. The internal
   * tables of SQLite, of its modules and of Titan are left out.
   */
  readonly definitions: ReadonlyArray<Definition>

  /**
   * Opens the file and begins a read transaction, so that all later calls see the same state.
   * Throws if the file is not a database.
   */
  constructor(path: string, extensions: ReadonlyArray<string>) {
    this.#database = opened(path, { readOnly: true, timeout: 5000 }, extensions)
    try {
      this.#database.exec("pragma temp_store = memory; begin")
      const all = this.#database.prepare(
        `select type, name, sql from sqlite_schema where sql is not null and name not glob 'sqlite_*' and name not glob '_titan*'
        and name not in (select name from pragma_table_list where type = 'shadow') order by rowid`
      ).all()
      this.definitions = withoutShadows(all as never, extensions)
      this.#isSwapped = this.#all("pragma encoding")[0]?.[0] === "UTF-8"
    } catch (error) {
      this.close()
      throw error
    }
  }

  close(): void {
    this.#database.close()
  }

  #rows(sql: string, ...values: ReadonlyArray<string>): Iterable<ReadonlyArray<SQLOutputValue>> {
    const statement = this.#database.prepare(sql)
    statement.setReturnArrays(true)
    statement.setReadBigInts(true)
    return statement.iterate(...values) as never
  }

  #all(sql: string, ...values: ReadonlyArray<string>): Array<ReadonlyArray<SQLOutputValue>> {
    return [...this.#rows(sql, ...values)]
  }

  ofType(type: Definition["type"]): ReadonlyArray<Definition> {
    return this.definitions.filter((one) => one.type === type)
  }

  /**
   * Returns why the file can't be imported, or `undefined` if it can. The check reads the whole
   * file.
   */
  problem(): string | undefined {
    if (this.definitions.length === 0) return "it has no tables"
    const modules = namesOf(this.#database, "pragma_module_list")
    const unknown = this.definitions.find((one) => moduleOf(one) !== undefined && !modules.has(moduleOf(one)))
    if (unknown !== undefined) {
      return `the table ${unknown.name} needs the module ${moduleOf(unknown)}; load it with --database-extension PATH`
    }
    const contentless = this.definitions.find((one) => contentOf(one) === "")
    if (contentless !== undefined) {
      return `the full-text table ${contentless.name} stores no text from which to build it again; drop it in a copy`
    }
    const [[found] = []] = this.#all("pragma quick_check(1)")
    if (found !== "ok") return `SQLite finds a fault in it (${found}); repair it with sqlite3`
    const [[table, , parent] = []] = this.#all("select * from pragma_foreign_key_check limit 1")
    return table === undefined
      ? undefined
      : `a row of ${table} refers to a missing row of ${parent}; pragma foreign_key_check in sqlite3 lists all such rows`
  }

  /**
   * Returns the columns whose values must be copied. They include the rowid, unless the table has
   * none or one of its columns already is the rowid.
   */
  #columns(table: Definition): ReadonlyArray<string> {
    const module = moduleOf(table)
    if (withoutRows.test(module ?? "") || contentOf(table) !== undefined) return []
    const all = this.#all("select name, hidden, pk from pragma_table_xinfo(?)", table.name)
    // An FTS4 table with the option `languageid` keeps each row's language in its last hidden
    // column, so that column must be copied too.
    const language = module === "fts4" && /\blanguageid\s*=/i.test(table.sql) ? all.at(-1)?.[0] : undefined
    const stored = all.filter(([name, hidden]) => hidden === 0n || name === language).map(([name]) =>
      quoted(String(name))
    )
    const [[isWithoutRowid] = []] = this.#all("select wr from pragma_table_list(?)", table.name)
    // SQLite creates an index for every primary key, unless the key is an alias of the rowid. So a
    // primary key without an index is such an alias.
    const hasAlias = all.some(([, , pk]) => pk !== 0n)
      && this.#all("select 1 from pragma_index_list(?) where origin = 'pk'", table.name).length === 0
    if (isWithoutRowid === 1n || (module === undefined ? hasAlias : module.startsWith("rtree"))) return stored
    const rowid = ["rowid", "_rowid_", "oid"].find((free) => all.every(([name]) => String(name).toLowerCase() !== free))
    return rowid === undefined ? stored : [rowid, ...stored]
  }

  /**
   * Yields the `insert` statements that copy a table, each with its number of rows and its size.
   * With `isLargest`, it yields only an insert of the largest row, and nothing if no row exceeds
   * `insertBytes`.
   */
  *inserts(table: Definition, isLargest = false): Generator<readonly [Statement, rows: number, bytes: number]> {
    const columns = this.#columns(table)
    if (columns.length === 0) return
    const read = (name: string): string =>
      this.#isSwapped
        ? `case typeof(${name}) when 'text' then cast(${name} as blob) when 'blob' then hex(${name}) else ${name} end`
        : name
    const size = sumOf(columns.map((name) => `ifnull(octet_length(${name}), 0)`))
    const largest = isLargest ? `where ${size} > ${insertBytes} order by ${size} desc limit 1` : ""
    const beginning = `insert into ${quoted(table.name)} (${columns.join()}) values `
    const finish = ({ bytes, rows, values }: Insert) =>
      [{ sql: beginning + rows.join(), values }, rows.length, bytes] as const
    let insert = new Insert()
    for (const row of this.#rows(`select ${columns.map(read).join()} from ${quoted(table.name)} ${largest}`)) {
      const rowBytes = row.reduce<number>(
        (sum, value) => sum + (typeof value === "string" || value instanceof Uint8Array ? value.length : 0),
        0
      )
      const isFull = insert.bytes + rowBytes > insertBytes || insert.rows.length * row.length >= insertValues
      if (isFull && insert.rows.length > 0) {
        yield finish(insert)
        insert = new Insert()
      }
      insert.add(row, this.#isSwapped)
    }
    if (insert.rows.length > 0) yield finish(insert)
  }

  /** Returns the statements that set up a full-text table, and index its content. */
  fullText(table: Definition): ReadonlyArray<Statement> {
    const name = quoted(table.name)
    const settings = moduleOf(table) === "fts5"
      ? this.#all(`select k, v from ${quoted(`${table.name}_config`)} where k != 'version'`)
      : []
    return [
      ...settings.map((setting) => plain(`insert into ${name} (${name}, rank) values (?, ?)`, ...setting)),
      ...contentOf(table) === undefined ? [] : [plain(`insert into ${name} (${name}) values ('rebuild')`)]
    ]
  }

  /**
   * Returns the statements that restore `autoincrement` counters, `user_version` and
   * `application_id`.
   */
  counters(): ReadonlyArray<Statement> {
    const hasSequences = this.#all("select 1 from sqlite_schema where name = 'sqlite_sequence'").length > 0
    const sequences = hasSequences ? this.#all("select name, seq from sqlite_sequence") : []
    return [
      ...sequences.flatMap(([name = null, last = null]) => [
        plain("delete from sqlite_sequence where name = ?", name),
        plain("insert into sqlite_sequence values (?, ?)", name, last)
      ]),
      ...["user_version", "application_id"].flatMap((name) => {
        const [[number] = []] = this.#all(`pragma ${name}`)
        return number === 0n ? [] : [plain(`pragma ${name} = ${number}`)]
      })
    ]
  }
}
