/**
 * Loads SQLite. An `import` would not do: bundlers move it to the top of a program, and then
 * programs without databases load SQLite too, or fail on a runtime that lacks it.
 */
import type * as Sqlite from "node:sqlite"

export const { constants, DatabaseSync } = process.getBuiltinModule("node:sqlite")

export type DatabaseSync = Sqlite.DatabaseSync
