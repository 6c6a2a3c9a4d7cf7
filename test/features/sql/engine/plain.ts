/** One plain SQLite, with which tests compare a database. */
import { DatabaseSync } from "node:sqlite"
import type { Outcome, Work } from "../../../../src/features/sql/model/Messages.ts"

const rowsOf = (database: DatabaseSync, sql: string): Array<unknown> =>
  database.prepare(sql).all().map((row) => Object.values(row))

/** Returns the schema, and the rows of all tables of the program. */
export const contentOf = (database: DatabaseSync, hasShadows = false): unknown => {
  const mine = "name not like '\\_titan%' escape '\\'"
  const kinds = `'table', 'virtual'${hasShadows ? ", 'shadow'" : ""}`
  const tables = database.prepare(
    `select name, wr from pragma_table_list where type in (${kinds}) and ${mine} and name not like '%_schema' order by 1`
  ).all()
  return [
    rowsOf(database, `select name, sql from sqlite_schema where ${mine}`),
    tables.map(({ name, wr }) => [name, rowsOf(database, `select ${wr ? "" : "rowid as _, "}* from ${name}`)])
  ]
}

/** Returns the content of a file, or the damage that SQLite finds in it. */
export const contentOfFile = (path: string, hasShadows = false): unknown => {
  using database = new DatabaseSync(path, { readOnly: true, readBigInts: hasShadows })
  const checked = rowsOf(database, "pragma integrity_check").join()
  return checked === "ok" ? contentOf(database, hasShadows) : checked
}

/** Runs statements in a transaction of their own. Returns their rows, or the error. */
export const runPlain = (database: DatabaseSync, { statements }: Work): unknown => {
  if (statements[0]?.sql !== "vacuum") database.exec("begin")
  try {
    const results = statements.map(({ isFirst, sql, values }) => {
      const rows = database.prepare(sql).all(...values.map((one) => BigInt(one as number))).map(Object.values)
      const changes = /^(?:insert|update|delete|replace|with)/.test(sql) ? rowsOf(database, "select changes()") : [[0]]
      return [isFirst === true ? rows.slice(0, 1) : rows, changes]
    })
    if (database.isTransaction) database.exec("commit")
    return results
  } catch (error) {
    if (database.isTransaction) database.exec("rollback")
    return (error as Error).message
  }
}

/** Returns an outcome in the form of `runPlain`. */
export const asPlain = (outcome: Outcome): unknown =>
  outcome._tag === "Done"
    ? outcome.results.map(({ changes, rows }) => [rows, [[changes]]])
    : outcome._tag === "Failed" && outcome.message
