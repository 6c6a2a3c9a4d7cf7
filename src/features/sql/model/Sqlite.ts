/**
 * Loads SQLite. An `import` would not do: bundlers move it to the top of a program, and then
 * programs without databases load SQLite too, or fail on a runtime that lacks it.
 */
import type * as Sqlite from "node:sqlite"

export const { constants, DatabaseSync } = process.getBuiltinModule("node:sqlite")

export type DatabaseSync = Sqlite.DatabaseSync

/** Makes SQLite leave out the definitions that it can't parse, instead of refusing the file. */
export const ignoreSchemaErrors = (database: DatabaseSync): void => {
  database.enableDefensive(false)
  database.exec("pragma writable_schema = on")
}

/**
 * Opens a connection for Titan's own use. It lacks the application's functions and extensions,
 * which the schema may refer to, so it ignores errors in the schema.
 */
export const openPlain = (path: string, options: { readOnly?: boolean; timeout?: number } = {}): DatabaseSync => {
  const database = new DatabaseSync(path, options)
  ignoreSchemaErrors(database)
  return database
}
