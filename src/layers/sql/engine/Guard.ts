/** Decides what the statements of programs may do. SQLite asks while it compiles them. */
import { localFunctions, localTables, sharedFunctions, sharedModules } from "./Names.ts"
import { constants } from "./Sqlite.ts"

/** The names of Titan's own tables and savepoints begin with this. */
export const ownPrefix = "_titan"

/** The table, function and triggers of `Recorder.ts`. No text of a program may have this name. */
export const recorderName = `${ownPrefix}_recorder`

export const ownNames = `names that begin with ${ownPrefix} belong to Titan`

/** A table with such a name would hide one that Titan reads. */
export const pragmaNames = "names that begin with pragma_ belong to SQLite"

const ownName = new RegExp(String.raw`(?<![\w$])${ownPrefix}`, "i")

/** SQLite also takes a text in single quotes as a name, so those count. */
export const mentionsOwn = (sql: string): boolean => ownName.test(sql)

/** These have the same result on every server. `alter table` uses the last one. */
const sharedPragmas: ReadonlySet<string> = new Set([
  "table_info",
  "table_xinfo",
  "table_list",
  "index_list",
  "index_info",
  "index_xinfo",
  "foreign_key_list",
  "foreign_key_check",
  "user_version",
  "application_id",
  "quick_check"
])

/** These describe one server, and change nothing without an argument. */
const localPragmas: ReadonlySet<string> = new Set([
  "integrity_check",
  "page_count",
  "page_size",
  "freelist_count",
  "data_version",
  "schema_version",
  "encoding",
  "journal_mode",
  "foreign_keys",
  "database_list",
  "compile_options",
  "function_list",
  "collation_list",
  "module_list"
])

/** Virtual tables use these. */
const innerPragmas: ReadonlySet<string> = new Set(["data_version", "page_size"])

/** Tools write these into their migrations, where they do nothing. */
const migrationPragmas: ReadonlySet<string> = new Set(["foreign_keys", "defer_foreign_keys", "writable_schema"])

const temporary: ReadonlySet<number> = new Set([
  constants.SQLITE_CREATE_TEMP_INDEX,
  constants.SQLITE_CREATE_TEMP_TABLE,
  constants.SQLITE_CREATE_TEMP_TRIGGER,
  constants.SQLITE_CREATE_TEMP_VIEW
])

const noTemporary = "temporary tables, views and triggers would be lost when a server restarts; create a normal one"

const isOwn = (name: string | null): boolean =>
  name?.toLowerCase().startsWith(ownPrefix) === true && !name.startsWith(recorderName)

export const onOneServer = (what: string): string =>
  `${what} can differ between servers, so only a read outside of a transaction may use it`

export class Guard {
  readonly #isWriter: boolean
  /** False while Titan runs its own statements. */
  isOn = false
  isMigration = false
  /** True while SQLite compiles a statement that is a pragma. */
  isPragma = false
  /** Collects the tables that a statement inserts into or updates, also by triggers. */
  readonly written = new Set<string>()
  /** The reason of the latest refusal. */
  refusal: string | undefined
  /** Set if a statement has a recursive query. */
  sawRecursion = false
  /** Sees the actions of Titan's own statements. `context` is their trigger or view. */
  observe: ((action: number, first: string, context: string | null) => void) | undefined
  /** Set if a statement changes the table with the results of `analyze`. */
  sawStatistics = false
  /** Set if a statement of the writer reads the list of the recorder's triggers. */
  sawTemporary = false

  constructor(isWriter: boolean) {
    this.#isWriter = isWriter
  }

  #pragma(name: string, argument: string | null): string | undefined {
    if (sharedPragmas.has(name)) return undefined
    if (!localPragmas.has(name) || argument !== null) {
      return `pragma ${name} is a setting of Titan, which programs can't use`
    }
    return this.#isWriter && (this.isPragma || !innerPragmas.has(name)) ? onOneServer(`pragma ${name}`) : undefined
  }

  #table(name: string): string | undefined {
    const isLocal = localTables.has(name) ||
      (name.startsWith("pragma_") && localPragmas.has(name.slice("pragma_".length)))
    return this.#isWriter && isLocal ? onOneServer(name) : undefined
  }

  #function(name: string): string | undefined {
    if (name === "fts3_tokenizer") return "fts3_tokenizer() handles addresses in memory, so programs can't use it"
    const isInner = name === recorderName || (name.startsWith("sqlite_") && !localFunctions.has(name))
    return this.#isWriter && !isInner && !sharedFunctions.has(name) ? onOneServer(`${name}() is unknown or`) : undefined
  }

  #module(table: string, name: string): string | undefined {
    if (/^pragma(?:_|$)/i.test(table)) return pragmaNames
    if (isOwn(table)) return ownNames
    if (sharedModules.has(name)) return undefined
    return `the module ${name} can differ between servers; use one of ${[...sharedModules].join(", ")}`
  }

  /** Returns true for the parts of a statement that SQLite should leave out. */
  #isSkipped(action: number, first: string | null, second: string | null): boolean {
    switch (action) {
      case constants.SQLITE_TRANSACTION:
        return this.isMigration && first !== "ROLLBACK"
      case constants.SQLITE_PRAGMA:
        return this.isMigration && migrationPragmas.has(first?.toLowerCase() ?? "")
      case constants.SQLITE_ANALYZE:
        return isOwn(first)
      default:
        // The places of tables in the file differ between servers, so they read as null.
        return this.#isWriter && action === constants.SQLITE_READ && second === "rootpage" && first === "sqlite_master"
    }
  }

  #problem(action: number, first: string | null, second: string | null, database: string | null): string | undefined {
    switch (action) {
      case constants.SQLITE_ATTACH:
      case constants.SQLITE_DETACH:
        return "attach and vacuum need files that other servers don't have; use titan sql --export for a copy"
      case constants.SQLITE_TRANSACTION:
        return "begin, commit and rollback are not possible as statements; use transaction or batch"
      case constants.SQLITE_PRAGMA:
        return database === "temp" ? noTemporary : this.#pragma(first?.toLowerCase() ?? "", second)
      case constants.SQLITE_SAVEPOINT:
        // The connection would stay in that transaction, and never see a later write.
        if (!this.#isWriter) return "a savepoint is possible only in a transaction or batch"
        break
      case constants.SQLITE_FUNCTION:
        return this.#function(second?.toLowerCase() ?? "")
      case constants.SQLITE_RECURSIVE:
        this.sawRecursion = true
        return undefined
      case constants.SQLITE_CREATE_VTABLE:
        return this.#module(first ?? "", second?.toLowerCase() ?? "")
      case constants.SQLITE_CREATE_TABLE:
      case constants.SQLITE_CREATE_VIEW:
        if (/^pragma_/i.test(first ?? "")) return pragmaNames
    }
    if (temporary.has(action) || (database === "temp" && action === constants.SQLITE_INSERT)) return noTemporary
    const isColumn = action === constants.SQLITE_READ || action === constants.SQLITE_UPDATE
    if (isOwn(first) || (!isColumn && isOwn(second))) return ownNames
    if (action !== constants.SQLITE_READ && first === "sqlite_stat1") this.sawStatistics = true
    if (this.#isWriter && first === "sqlite_temp_master") this.sawTemporary = true
    const isWritten = action === constants.SQLITE_INSERT || action === constants.SQLITE_UPDATE
    if (isWritten && database === "main") this.written.add(first ?? "")
    return action === constants.SQLITE_READ ? this.#table(first?.toLowerCase() ?? "") : undefined
  }

  readonly authorize = (
    action: number,
    first: string | null,
    second: string | null,
    database: string | null,
    context: string | null
  ): number => {
    this.observe?.(action, first ?? "", context)
    if (!this.isOn) return constants.SQLITE_OK
    if (this.#isSkipped(action, first, second)) return constants.SQLITE_IGNORE
    const problem = this.#problem(action, first, second, database)
    if (problem === undefined) return constants.SQLITE_OK
    this.refusal = problem
    return constants.SQLITE_DENY
  }
}
