/** Decides what the statements of programs may do. SQLite asks while it compiles them. */
import { constants } from "./Sqlite.ts"

/** The names of Titan's own tables and savepoints begin with this. */
export const ownPrefix = "_titan"

/** The table, function and triggers of `Recorder.ts`. No text of a program may have this name. */
export const recorderName = `${ownPrefix}_recorder`

/** These have the same result on every server. Virtual tables and `alter table` use the last ones. */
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

/** Tools write these into their migrations, which run without foreign keys anyway. */
const migrationPragmas: ReadonlySet<string> = new Set(["foreign_keys", "defer_foreign_keys"])

const temporary: ReadonlySet<number> = new Set([
  constants.SQLITE_CREATE_TEMP_INDEX,
  constants.SQLITE_CREATE_TEMP_TABLE,
  constants.SQLITE_CREATE_TEMP_TRIGGER,
  constants.SQLITE_CREATE_TEMP_VIEW
])

const isOwn = (name: string | null): boolean =>
  name?.toLowerCase().startsWith(ownPrefix) === true && !name.startsWith(recorderName)

const onOneServer = (what: string): string =>
  `${what} can differ between servers, so only a read outside of a transaction may use it`

export class Guard {
  readonly #isWriter: boolean
  /** False while Titan runs its own statements. */
  isOn = false
  isMigration = false
  /** True while SQLite runs a statement. Only virtual tables and `pragma_…` compile others then. */
  isRunning = false
  /** The reason of the latest refusal. */
  refusal: string | undefined
  /** Set if a statement has a recursive query. */
  sawRecursion = false
  /** Sees the actions of Titan's own statements. `context` is their trigger or view. */
  observe: ((action: number, first: string, context: string | null) => void) | undefined

  constructor(isWriter: boolean) {
    this.#isWriter = isWriter
  }

  #pragma(name: string, argument: string | null): string | undefined {
    if (sharedPragmas.has(name)) return undefined
    if (!localPragmas.has(name) || argument !== null) {
      return `pragma ${name} is a setting of Titan, which programs can't use`
    }
    return this.#isWriter && !this.isRunning ? onOneServer(`pragma ${name}`) : undefined
  }

  #table(name: string): string | undefined {
    const isLocal = name === "dbstat" || (name.startsWith("pragma_") && localPragmas.has(name.slice("pragma_".length)))
    return this.#isWriter && isLocal ? onOneServer(name) : undefined
  }

  #problem(action: number, first: string | null, second: string | null, database: string | null): string | undefined {
    switch (action) {
      case constants.SQLITE_ATTACH:
      case constants.SQLITE_DETACH:
        return "attach and vacuum need files that other servers don't have; use titan sql export for a copy"
      case constants.SQLITE_TRANSACTION:
        return "begin, commit and rollback are not possible as statements; use transaction or batch"
      case constants.SQLITE_PRAGMA:
        return this.#pragma(first?.toLowerCase() ?? "", second)
      case constants.SQLITE_RECURSIVE:
        this.sawRecursion = true
        return undefined
      case constants.SQLITE_CREATE_VTABLE:
        return this.#table(second?.toLowerCase() ?? "")
    }
    if (temporary.has(action) || (database === "temp" && action === constants.SQLITE_INSERT)) {
      return "temporary tables, views and triggers would be lost when a server restarts; create a normal one"
    }
    const isColumn = action === constants.SQLITE_READ || action === constants.SQLITE_UPDATE
    if (isOwn(first) || (!isColumn && isOwn(second))) return `names that begin with ${ownPrefix} belong to Titan`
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
    const isSkipped = this.isMigration && (action === constants.SQLITE_TRANSACTION
      ? first !== "ROLLBACK"
      : action === constants.SQLITE_PRAGMA && migrationPragmas.has(first?.toLowerCase() ?? ""))
    if (isSkipped) return constants.SQLITE_IGNORE
    const problem = this.#problem(action, first, second, database)
    if (problem === undefined) return constants.SQLITE_OK
    this.refusal = problem
    return constants.SQLITE_DENY
  }
}
