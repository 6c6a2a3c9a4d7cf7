/** Refuses the statements that could have different results on different servers. */
import {
  Authorizer,
  isOwn,
  migrationPragmas,
  ownNames,
  pragmaNames,
  recorderName,
  setOf,
  temporary
} from "../engine/Authorizer.ts"
import { Refusal } from "../engine/Failures.ts"
import { constants } from "../model/Sqlite.ts"
import { localFunctions, localTables, sharedFunctions, sharedModules } from "./AllowedFunctions.ts"

/**
 * Pragmas that are allowed, because they have the same result on every server. `quick_check` is
 * among them because `alter table` runs it.
 */
const sharedPragmas = setOf(`
  table_info table_xinfo table_list index_list index_info index_xinfo foreign_key_list
  foreign_key_check user_version application_id quick_check`)

/** Pragmas whose results can differ between servers. Without an argument, they only read. */
const localPragmas = setOf(`
  integrity_check page_count page_size freelist_count data_version schema_version encoding
  journal_mode foreign_keys database_list compile_options function_list collation_list module_list`)

/** Virtual tables run these pragmas internally, so they are allowed inside another statement. */
const innerPragmas: ReadonlySet<string> = new Set(["data_version", "page_size"])

const noTemporary = "temporary tables, views and triggers would be lost when a server restarts; create a normal one"

const onOneServer = (what: string): string =>
  `${what} can differ between servers, so only a read outside of a transaction may use it`

export class StatementAuthorizer extends Authorizer {
  constructor() {
    super(true)
    this.afterCompile = ({ usesTemporary }, keyword) => {
      if (usesTemporary && keyword !== "alter" && keyword !== "drop") {
        throw new Refusal("Refused", onOneServer("sqlite_temp_schema"))
      }
    }
  }

  #pragma(name: string, argument: string | null): string | undefined {
    if (sharedPragmas.has(name)) return undefined
    if (!localPragmas.has(name) || argument !== null) {
      return `pragma ${name} is a setting of Titan, which programs can't use`
    }
    return this.isPragma || !innerPragmas.has(name) ? onOneServer(`pragma ${name}`) : undefined
  }

  #table(name: string): string | undefined {
    const isLocal = localTables.has(name) ||
      (name.startsWith("pragma_") && localPragmas.has(name.slice("pragma_".length)))
    return isLocal ? onOneServer(name) : undefined
  }

  #function(name: string): string | undefined {
    if (name === "fts3_tokenizer") return "fts3_tokenizer() handles addresses in memory, so programs can't use it"
    const isInner = name === recorderName || (name.startsWith("sqlite_") && !localFunctions.has(name))
    return !isInner && !sharedFunctions.has(name) ? onOneServer(`${name}() is unknown or`) : undefined
  }

  #module(table: string, name: string): string | undefined {
    if (/^pragma(?:_|$)/i.test(table)) return pragmaNames
    if (isOwn(table)) return ownNames
    if (sharedModules.has(name)) return undefined
    return `the module ${name} can differ between servers; use one of ${[...sharedModules].join(", ")}`
  }

  protected override answerCall(name: string): number {
    // This connection has no `regexp()`, so SQLite reports it only for a default. Stored defaults
    // can have that operator, because `checkDefaults` looks only at calls with parentheses.
    if (name === "regexp") return constants.SQLITE_OK
    return this.defaultCalls.answer() ?? (this.allowsCalls ? constants.SQLITE_OK : constants.SQLITE_DENY)
  }

  /** Returns true for the parts of a statement that SQLite should leave out. */
  protected override isSkipped(action: number, first: string | null, second: string | null): boolean {
    switch (action) {
      case constants.SQLITE_TRANSACTION:
        return this.isMigration && first !== "ROLLBACK"
      case constants.SQLITE_PRAGMA:
        return this.isMigration && migrationPragmas.has(first?.toLowerCase() ?? "")
      case constants.SQLITE_ANALYZE:
        return isOwn(first)
      default:
        // Make the column `rootpage` read as null, because a table's position in the file differs
        // between servers.
        return action === constants.SQLITE_READ && second === "rootpage" && first === "sqlite_master"
    }
  }

  protected override problem(
    action: number,
    first: string | null,
    second: string | null,
    database: string | null
  ): string | undefined {
    switch (action) {
      case constants.SQLITE_ATTACH:
      case constants.SQLITE_DETACH:
        return "attach and vacuum need files that other servers don't have; use titan sql --export for a copy"
      case constants.SQLITE_TRANSACTION:
        return "begin, commit and rollback are not possible as statements; use transaction or batch"
      case constants.SQLITE_PRAGMA:
        return database === "temp" ? noTemporary : this.#pragma(first?.toLowerCase() ?? "", second)
      case constants.SQLITE_FUNCTION:
        return this.#function(second?.toLowerCase() ?? "")
      case constants.SQLITE_RECURSIVE:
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
    if (action !== constants.SQLITE_READ && first === "sqlite_stat1") this.seen.changesStatistics = true
    if (first === "sqlite_temp_master") this.seen.usesTemporary = true
    return action === constants.SQLITE_READ ? this.#table(first?.toLowerCase() ?? "") : undefined
  }
}
