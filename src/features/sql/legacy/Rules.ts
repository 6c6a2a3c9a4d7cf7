/** The rules for writes that the authorizer can't check while SQLite compiles a statement. */
import type { StatementSync } from "node:sqlite"
import { mentionsOwn, ownNames, ownPrefix, pragmaNames } from "../engine/Authorizer.ts"
import type { Connection, Prepared } from "../engine/Connection.ts"
import { Refusal, toFailure } from "../engine/Failures.ts"
import { codeOf, quoted } from "../model/SqlText.ts"

/** After this rowid, SQLite chooses new ones with random numbers that no seed controls. */
const rowidMax = 2n ** 63n - 1n

interface Table {
  readonly isVirtual: boolean
  /** Statements that return a row if the table contains the highest possible rowid, `rowidMax`. */
  readonly probes: ReadonlyArray<StatementSync>
}

const probeOf = (connection: Connection, table: string): Array<StatementSync> => {
  const columns = connection.own("select lower(name) as name, pk from pragma_table_xinfo(?, 'main')").all(table)
  const rowid = ["rowid", "_rowid_", "oid"].find((alias) => columns.every(({ name }) => name !== alias))
    ?? columns.find(({ pk }) => pk === 1)?.["name"]
  if (rowid === undefined) return []
  return [connection.database.prepare(`select 1 from main.${quoted(table)} where ${quoted(`${rowid}`)} = ${rowidMax}`)]
}

const tableOf = (connection: Connection, table: string): Table =>
  connection.perSchema(`table ${table}`, () => {
    const listed = "select name, type, wr from pragma_table_list where schema = 'main' and"
    const found = connection.own(`${listed} arg = ?`).get(table)
    const isVirtual = found?.["type"] === "virtual"
    const stored = isVirtual
      ? connection.own(`${listed} type = 'shadow' and instr(name, ?) = 1`).all(`${table}_`)
      : found?.["type"] === "table"
      ? [found]
      : []
    return { isVirtual, probes: stored.flatMap(({ name, wr }) => wr === 0 ? probeOf(connection, `${name}`) : []) }
  })

export const writesVirtualTable = (connection: Connection, { written }: Prepared): boolean =>
  [...written].some((name) => tableOf(connection, name).isVirtual)

/**
 * Returns true if a statement may set an option of fts5, whose value is in the column `rank`.
 * fts5 keeps some options in memory after a rollback, until the schema is loaded again.
 */
export const configuresIndex = (connection: Connection, prepared: Prepared): boolean =>
  writesVirtualTable(connection, prepared) && /\brank\b/i.test(prepared.compiled.sourceSQL)

export const checkRowids = (connection: Connection, { written }: Prepared): void => {
  for (const name of written) {
    if (tableOf(connection, name).probes.every((probe) => probe.get() === undefined)) continue
    throw new Refusal("Refused", `the rowid ${rowidMax} would make later rowids of ${name} random; use a smaller one`)
  }
}

/**
 * Refuses a statement whose bytecode reads one of Titan's own tables. The authorizer misses such a
 * read if it comes from the columns of `join … using`, or from copying a whole table.
 */
export const checkReads = (connection: Connection, prepared: Prepared): void => {
  const tables = connection.own("select rootpage from sqlite_schema where instr(tbl_name, ?) = 1").all(ownPrefix)
  const roots = new Set(tables.map(({ rootpage }) => rootpage))
  if (connection.programOf(prepared).some(({ opcode, p2, p3 }) => opcode === "OpenRead" && p3 === 0 && roots.has(p2))) {
    throw new Refusal("Refused", ownNames)
  }
}

/**
 * The message that refuses deferred foreign keys. SQLite checks them only when its transaction
 * ends, and here one transaction of SQLite has several commands.
 */
const deferred = "foreign keys that are deferrable initially deferred are not supported; remove these words"

const isDeferred = (sql: string): boolean =>
  [...codeOf(sql).matchAll(/\b(not\s+)?deferrable\s+initially\s+deferred/gi)].some(([, not]) => not === undefined)

/**
 * Refuses a `create` or `alter` with a deferred foreign key or a reserved name. It checks the text,
 * because the authorizer sees neither the new name of a table, nor the tables that a definition
 * refers to.
 */
export const checkDefinition = ({ compiled, keyword }: Prepared): void => {
  if (keyword !== "create" && keyword !== "alter") return
  if (isDeferred(compiled.sourceSQL)) throw new Refusal("Refused", deferred)
  if (mentionsOwn(compiled.sourceSQL)) throw new Refusal("Refused", ownNames)
  if (keyword === "alter" && /(?<![\w$])pragma_/i.test(compiled.sourceSQL)) throw new Refusal("Refused", pragmaNames)
}

/**
 * Refuses column defaults that call forbidden functions, by compiling each under the authorizer.
 * The definition itself compiles with any default, on every version of SQLite (`DefaultCalls.ts`).
 */
const checkDefaults = (connection: Connection, { compiled }: Prepared): void => {
  const sql = compiled.sourceSQL
  if (!/\bdefault\s*\(/i.test(codeOf(sql))) return
  const defaults = connection.own(
    `select distinct dflt_value as value from sqlite_schema s, pragma_table_xinfo(s.name, 'main')
     where s.type = 'table' and s.rootpage > 0 and instr(?, dflt_value)`
  )
  for (const { value } of defaults.all(sql)) {
    try {
      if (codeOf(`${value}`).includes("(")) connection.authorized(() => connection.database.prepare(`select ${value}`))
    } catch (error) {
      // Report this as `Refused`, which ends the transaction. A program may catch other failures
      // and go on, but this statement has already changed the schema.
      throw new Refusal("Refused", toFailure(error, 0).message)
    }
  }
}

const shadows = "select lower(name) from pragma_table_list where type = 'shadow'"

/**
 * Finds the shadow tables, in which virtual tables store their data, that have an index or are the
 * parent of a foreign key. Such an index damages a full-text table, and such a foreign key makes
 * SQLite crash.
 */
const onShadows = `
  select tbl_name as name from sqlite_schema where type = 'index' and sql is not null and lower(tbl_name) in (${shadows})
  union all select k."table" from sqlite_schema s, pragma_foreign_key_list(s.name, 'main') k
  where s.type = 'table' and lower(k."table") in (${shadows})`

/** Checks the schema after a statement has changed it. */
export const checkSchema = (connection: Connection, prepared: Prepared): void => {
  if (prepared.keyword !== "create" && prepared.keyword !== "alter") return
  const find = (sql: string): unknown => connection.own(sql).get()?.["name"]
  const shadow = find("select 1 as name from sqlite_schema where type = 'table' and rootpage = 0") && find(onShadows)
  if (shadow) throw new Refusal("Refused", `${shadow} is part of a virtual table, so no index or key can refer to it`)
  checkDefaults(connection, prepared)
}

/**
 * Refuses a statement that has turned an ordinary table into a shadow table, in which a virtual
 * table stores its data. Called for each table that is no longer listed as ordinary.
 */
export const checkLoss = (connection: Connection, table: string): void => {
  if (connection.own("select 1 from pragma_table_list(?) where type = 'shadow'").get(table) === undefined) return
  throw new Refusal("Refused", `${table} would become a read-only part of the virtual table; rename one of them`)
}
