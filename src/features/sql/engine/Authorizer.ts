/**
 * Decides what the statements of programs may do. SQLite calls the authorizer for each action of a
 * statement that it compiles.
 */
import { phrases } from "../model/ReleasedTexts.ts"
import { constants } from "../model/Sqlite.ts"
import { DefaultCalls } from "./DefaultCalls.ts"

/** The names of Titan's own temporary tables and functions begin with this. */
export const ownPrefix = "_titan"

/** The table, function and triggers of `ChangeRecorder.ts`. Programs may not use this name. */
export const recorderName = `${ownPrefix}_recorder`

export const ownNames = `names that begin with ${ownPrefix} belong to Titan`

/**
 * The message for a refused table name. A table named `pragma_…` would hide one of SQLite's tables
 * that Titan reads.
 */
export const pragmaNames = "names that begin with pragma_ belong to SQLite"

const ownName = new RegExp(String.raw`(?<![\w$])${ownPrefix}`, "i")

/**
 * Returns true if a text has a word that begins with `ownPrefix`. Words in string literals count
 * too, because SQLite also accepts a text in single quotes as a name.
 */
export const mentionsOwn = (sql: string): boolean => ownName.test(sql)

export const isOwn = (name: string | null): boolean =>
  name?.toLowerCase().startsWith(ownPrefix) === true && !name.startsWith(recorderName)

export const setOf = (names: string): ReadonlySet<string> => new Set(names.trim().split(/\s+/))

/**
 * The pragmas that programs may call with an argument. The argument names a part of the database,
 * or is stored in the database. It changes no lasting setting of the connection, which all programs
 * share.
 */
const pragmasOfDatabase = setOf(`
  table_info table_xinfo table_list index_list index_info index_xinfo foreign_key_list
  foreign_key_check quick_check integrity_check user_version application_id incremental_vacuum
  optimize defer_foreign_keys`)

/**
 * These pragmas tune a connection or its files, and change no result. Titan chooses their values
 * itself, so a statement that sets one does nothing.
 */
const tuningPragmas = setOf(`
  analysis_limit automatic_index busy_timeout cache_size cache_spill cell_size_check
  checkpoint_fullfsync fullfsync journal_mode journal_size_limit locking_mode mmap_size
  soft_heap_limit synchronous temp_store threads wal_autocheckpoint`)

const offPragmas = setOf(`
  case_sensitive_like count_changes ignore_check_constraints legacy_alter_table query_only
  read_uncommitted recursive_triggers reverse_unordered_selects secure_delete writable_schema`)

/**
 * These pragmas describe the format of the file. Each pattern matches the value that the pragma has
 * in Titan.
 */
const formatPragmas: ReadonlyMap<string, RegExp> = new Map([
  ["auto_vacuum", /^(?:0|none)$/i],
  ["encoding", /^utf-?8$/i],
  ["page_size", /^4096$/]
])

/** Returns true if a pragma sets the value that it has in Titan anyway. */
const isSetAlready = (name: string, value: string): boolean => {
  if (name === "foreign_keys") return /^(?:1|on|true|yes)$/i.test(value)
  if (offPragmas.has(name)) return /^(?:0|off|false|no)$/i.test(value)
  return formatPragmas.get(name)?.test(value) === true
}

/** Migration tools put these pragmas into their scripts. In a migration, Titan ignores them. */
export const migrationPragmas = setOf("foreign_keys defer_foreign_keys writable_schema")

export const temporary: ReadonlySet<number> = new Set([
  constants.SQLITE_CREATE_TEMP_INDEX,
  constants.SQLITE_CREATE_TEMP_TABLE,
  constants.SQLITE_CREATE_TEMP_TRIGGER,
  constants.SQLITE_CREATE_TEMP_VIEW
])

const reading: ReadonlySet<number> = new Set([
  constants.SQLITE_READ,
  constants.SQLITE_SELECT,
  constants.SQLITE_FUNCTION,
  constants.SQLITE_RECURSIVE,
  constants.SQLITE_SAVEPOINT,
  constants.SQLITE_PRAGMA
])

/** The facts that the authorizer collects while SQLite compiles one statement. */
export class Sightings {
  /** The tables that the statement inserts into or updates, also by triggers. */
  readonly written = new Set<string>()
  /**
   * The statement, or one of its views or triggers, may call one of `counters`. SQLite also reports
   * the default of a column that is only read, so only the bytecode tells for sure.
   */
  readsCounter = false
  /** The default of a column calls a refused function. See `DefaultCalls.ts`. */
  hasRefusedDefault = false
  /** The statement calls `optimize()` of FTS3 or FTS4, which writes even in a `select`. */
  callsOptimize = false
  mayWrite = false
  isRecursive = false
  /** The statement changes the table with the results of `analyze`. */
  changesStatistics = false
  usesTemporary = false
  droppedTable: string | undefined
  /**
   * For a savepoint statement: its action (BEGIN, RELEASE or ROLLBACK), and the savepoint's name in
   * lower case.
   */
  savepoint: readonly [string, string] | undefined
}

export const onlyInTransaction = (what: string): string =>
  `${what} ${phrases.ofConnection} to one connection, and all programs share those of Titan; use it within one transaction or batch`

/**
 * These functions return counters of a connection, so their results depend on the statements that
 * it has run before.
 */
export const counters = setOf("changes last_insert_rowid total_changes")

export const otherFiles =
  "attach and vacuum into need files that other servers don't have; use titan sql --export for a copy"

export const totalChanges = "total_changes() counts the writes of all programs; use changes()"

export class Authorizer {
  /** False while Titan runs its own statements. */
  isOn = false
  isMigration = false
  /** True while SQLite compiles a statement that is a pragma. */
  isPragma = false
  /** The reason of the latest refusal. */
  refusal: string | undefined
  seen = new Sightings()
  readonly defaultCalls = new DefaultCalls()
  /** True while the replay of an old log runs a statement that has `hasRefusedDefault`. */
  allowsCalls = false
  /**
   * If set, it is called for each action that SQLite compiles for one of Titan's own statements.
   * `context` names the trigger or view that contains the action.
   */
  observe: ((action: number, first: string, context: string | null) => void) | undefined
  /** If set, it is called after SQLite has compiled a statement, and may throw to refuse it. */
  afterCompile: ((seen: Sightings, keyword: string) => void) | undefined
  /** True if the connection serves one transaction, and its settings are reset when that ends. */
  isInTransaction: boolean

  constructor(isWriter: boolean) {
    this.isInTransaction = isWriter
  }

  #pragma(name: string, argument: string | null, isTemporary: boolean): string | undefined {
    const isStored = argument !== null && /^(?:user_version|application_id)$/.test(name)
    this.seen.mayWrite ||= isStored || /^(?:optimize|incremental_vacuum)$/.test(name)
    if (name === "defer_foreign_keys" && !this.isInTransaction) this.seen.mayWrite ||= argument !== null
    const isOfDatabase = pragmasOfDatabase.has(name) && !(isStored && isTemporary)
    if (argument === null || isOfDatabase || name === "journal_mode") return undefined
    if (formatPragmas.has(name)) {
      return `pragma ${name} would change the format of the file, which is fixed; leave it out`
    }
    return name === "foreign_keys"
      ? "foreign keys are always on; a migration runs without them, and checks them at its end"
      : `pragma ${name} would change the connection, which all programs share; leave it out`
  }

  #function(name: string): string | undefined {
    if (name === "fts3_tokenizer" || name === "load_extension") {
      return `${name}() reaches into a server, so programs can't use it`
    }
    this.seen.readsCounter ||= counters.has(name) && !this.isPragma
    this.seen.callsOptimize ||= name === "optimize"
    return name === "total_changes" ? totalChanges : undefined
  }

  /** Returns the answer to a call of a refused function, which may be in a column's default. */
  protected answerCall(name: string): number {
    // The other refused functions reach into a server, so they get no exception.
    if (name !== "total_changes") return constants.SQLITE_DENY
    // Outside of `compile`, the statement has passed already. SQLite is compiling it again, or a
    // virtual table is reading its content.
    return this.defaultCalls.answer() ?? constants.SQLITE_OK
  }

  /** Returns true for the parts of a statement that SQLite should leave out. */
  protected isSkipped(action: number, first: string | null, second: string | null): boolean {
    if (action === constants.SQLITE_TRANSACTION) return this.isMigration && first !== "ROLLBACK"
    if (action === constants.SQLITE_ANALYZE) return first?.startsWith(ownPrefix) === true
    if (action !== constants.SQLITE_PRAGMA) return false
    const name = first?.toLowerCase() ?? ""
    if (name === "wal_checkpoint" || (this.isMigration && migrationPragmas.has(name))) return true
    if (name === "journal_mode" && second?.toLowerCase() === "wal") return false
    return second !== null && (tuningPragmas.has(name) || isSetAlready(name, second))
  }

  protected problem(
    action: number,
    first: string | null,
    second: string | null,
    database: string | null
  ): string | undefined {
    switch (action) {
      case constants.SQLITE_ATTACH:
      case constants.SQLITE_DETACH:
        return otherFiles
      case constants.SQLITE_TRANSACTION:
        return "begin, commit and rollback are not possible as statements; use transaction or batch"
      case constants.SQLITE_PRAGMA:
        return this.#pragma(first?.toLowerCase() ?? "", second, database === "temp")
      case constants.SQLITE_SAVEPOINT:
        // On a shared reader, a savepoint would open a transaction that hides all later writes.
        return this.isInTransaction ? undefined : "a savepoint is possible only in a transaction or batch"
      case constants.SQLITE_FUNCTION:
        return this.#function(second?.toLowerCase() ?? "")
      case constants.SQLITE_UPDATE:
        return isOwn(first) ? ownNames : undefined
      case constants.SQLITE_CREATE_TABLE:
        // SQLite can't drop this temporary table, which would hide the database's own.
        if (first === "sqlite_sequence" && database === "temp") {
          return "a temporary table can't have autoincrement; leave that word out"
        }
    }
    const isCreated = action === constants.SQLITE_INSERT && /^sqlite_(?:temp_)?master$/.test(first ?? "")
    this.seen.usesTemporary ||= temporary.has(action) || (isCreated && database === "temp")
    if (reading.has(action)) return undefined
    if (/^pragma(?:_|$)/i.test(first ?? "")) return pragmaNames
    return isOwn(first) || isOwn(second) ? ownNames : undefined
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
    if (this.isSkipped(action, first, second)) return constants.SQLITE_IGNORE
    const { seen } = this
    const problem = this.problem(action, first, second, database)
    if (problem !== undefined) {
      const isCall = action === constants.SQLITE_FUNCTION
      const answer = isCall ? this.answerCall(second?.toLowerCase() ?? "") : constants.SQLITE_DENY
      if (answer === constants.SQLITE_DENY) this.refusal = problem
      return answer
    }
    if (action === constants.SQLITE_SAVEPOINT) {
      seen.savepoint = [first ?? "", (second ?? "").replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase())]
    }
    if (action === constants.SQLITE_DROP_TABLE) seen.droppedTable = first ?? ""
    // Don't count the writes that are seen while a pragma compiles. They may come from a virtual
    // table, which compiles writes of its own when a statement first uses it.
    seen.mayWrite ||= !reading.has(action) && !this.isPragma
    seen.isRecursive ||= action === constants.SQLITE_RECURSIVE
    const isWritten = action === constants.SQLITE_INSERT || action === constants.SQLITE_UPDATE
    if (isWritten && database === "main") seen.written.add(first ?? "")
    return constants.SQLITE_OK
  }
}
