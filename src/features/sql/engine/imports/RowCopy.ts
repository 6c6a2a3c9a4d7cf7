/** Copies the rows of an uploaded file into the database's tables, with their rowids. */
import type { SQLInputValue } from "node:sqlite"
import type { DatabaseSync } from "../../model/Sqlite.ts"
import { quoted } from "../../model/SqlText.ts"
import { columnsOf } from "../FileSchema.ts"

/** The schema name under which the uploaded file is attached. */
export const attached = "upload"

/**
 * Returns `rowid`, `_rowid_` or `oid`, whichever can refer to the table's rowid. Returns
 * `undefined` if the table has no rowid, if its primary key is the rowid, or if columns have all
 * three names.
 */
const hiddenRowid = (database: DatabaseSync, table: string): string | undefined => {
  const has = (sql: string): boolean => database.prepare(sql).get(table) !== undefined
  const columns = database.prepare("select name, pk from pragma_table_xinfo(?, 'main')").all(table)
  // A primary key without an index is an alias of the rowid. All other primary keys have an index.
  const hasAlias = columns.some(({ pk }) => pk !== 0) &&
    !has("select 1 from pragma_index_list(?, 'main') where origin = 'pk'")
  // The second test detects a `without rowid` table. `pragma index_info` accepts the name of such a
  // table, but returns no rows for other tables.
  if (hasAlias || has("select 1 from pragma_index_info(?, 'main')")) return undefined
  return ["rowid", "_rowid_", "oid"].find((free) => columns.every(({ name }) => String(name).toLowerCase() !== free))
}

const storedColumns = (database: DatabaseSync, table: string): ReadonlyArray<string> => {
  const rowid = hiddenRowid(database, table)
  return [...rowid === undefined ? [] : [rowid], ...columnsOf(database, table)]
}

/**
 * Returns true if SQLite runs this `insert … select` as a transfer, which copies whole records
 * without decoding them.
 */
const isTransfer = (database: DatabaseSync, sql: string): boolean => {
  try {
    return database.prepare(`explain ${sql}`).all().some(({ opcode }) => opcode === "RowData")
  } catch {
    // `select *` has too many values for a table with generated columns.
    return false
  }
}

const changesOf = (database: DatabaseSync, sql: string): number => {
  const statement = database.prepare(sql)
  statement.setReadBigInts(true)
  return Number(statement.run().changes)
}

/** Fills an empty table from the attached file. Returns the number of rows. */
export const copyAttached = (database: DatabaseSync, table: string): number => {
  const name = quoted(table)
  const whole = `insert or abort into main.${name} select * from ${attached}.${name}`
  const indexes = database.prepare("select name from pragma_index_list(?, 'main')").all(table)
  // Single inserts would change the pages of unique indexes in random order, which is far slower.
  // A transfer avoids that, and keeps the rowids of a table that has an index.
  if (indexes.length > 0 && isTransfer(database, whole)) {
    const rows = changesOf(database, whole)
    // Rebuild the copied indexes. They may be wrong, because the `quick_check` of the upload
    // doesn't compare indexes with their tables.
    database.exec(`reindex main.${name}`)
    return rows
  }
  const columns = storedColumns(database, table).join()
  return changesOf(
    database,
    `insert or abort into main.${name} (${columns}) select ${columns} from ${attached}.${name} not indexed`
  )
}

/** Fills an empty table from a file in UTF-16, which SQLite can't attach to the database. */
export const copyConverted = (database: DatabaseSync, table: string, source: DatabaseSync): number => {
  const columns = storedColumns(database, table)
  const select = source.prepare(`select ${columns.join()} from ${quoted(table)} not indexed`)
  const insert = database.prepare(
    `insert or abort into main.${quoted(table)} (${columns.join()}) values (${columns.map(() => "?").join()})`
  )
  select.setReturnArrays(true)
  select.setReadBigInts(true)
  insert.setReadBigInts(true)
  let rows = 0
  for (const row of select.iterate()) {
    insert.run(...row as unknown as Array<SQLInputValue>)
    rows++
  }
  return rows
}
