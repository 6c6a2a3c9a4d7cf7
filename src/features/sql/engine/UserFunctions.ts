/** The functions and extensions that a server's program adds to every connection of a database. */
import type { DatabaseSyncOptions, SQLInputValue } from "node:sqlite"
import { DatabaseSync } from "../model/Sqlite.ts"
import { narrowed, type Value } from "../model/Values.ts"
import { Refusal } from "./Failures.ts"

/** The result of a function, or the message with which its statement fails. */
export type Returned = { readonly value: Value } | { readonly problem: string }

export interface Additions {
  /**
   * The size limit of a statement's result. If it is absent, the connection uses the fixed limits
   * of earlier feature levels, with which old logs were written.
   */
  readonly statementBytesMax?: number
  /** The absolute paths of the SQLite extensions to load. */
  readonly extensions: ReadonlyArray<string>
  readonly functions: ReadonlyArray<{ readonly name: string; readonly deterministic: boolean }>
  /**
   * Runs one of the program's functions in the server's thread, and never throws. A connection in
   * another process sends the call to the server through a pipe.
   */
  readonly call: (name: string, values: ReadonlyArray<Value>) => Returned
}

/**
 * Converts whole numbers to `bigint`, so that SQLite gets integers. Node binds every `number` as a
 * real, which a text column would store as "7.0".
 */
export const toBound = (value: Value): SQLInputValue => Number.isSafeInteger(value) ? BigInt(value as number) : value

/**
 * Matches the built-in functions that Titan's own statements call, always without arguments. A
 * program's function with such a name must not replace the built-in one for calls without
 * arguments.
 */
const usedByTitan = /^(?:changes|count|last_insert_rowid)$/i

/**
 * The most arguments of a program's function that shares its name with a built-in one. `define`
 * must register such a function once for each number of arguments.
 */
const argumentsMax = 32

/**
 * Defines a function. Calls with a number of arguments in `spared` still reach the built-in one.
 */
export const define = (
  database: DatabaseSync,
  { deterministic, name }: Additions["functions"][number],
  spared: ReadonlyArray<number>,
  call: (...values: Array<Value>) => SQLInputValue
): void => {
  const options = { deterministic, useBigIntArguments: true }
  if (spared.length === 0) return database.function(name, { ...options, varargs: true }, call)
  for (let count = 0; count <= argumentsMax; count++) {
    // Set `length`, because Node takes a function's number of arguments from it.
    if (!spared.includes(count)) {
      database.function(name, options, Object.defineProperty(call, "length", { value: count }))
    }
  }
}

/** Opens a file with the additions. Throws if an extension can't be loaded. */
export const openWith = (path: string | URL, options: DatabaseSyncOptions, additions?: Additions): DatabaseSync => {
  if (additions === undefined) return new DatabaseSync(path, options)
  const { call, extensions, functions } = additions
  const database = new DatabaseSync(path, { ...options, allowExtension: extensions.length > 0 })
  try {
    for (const extension of extensions) database.loadExtension(extension)
  } catch (error) {
    database.close()
    throw error
  }
  database.enableLoadExtension(false)
  for (const { deterministic, name } of functions) {
    define(database, { deterministic, name }, usedByTitan.test(name) ? [0] : [], (...values) => {
      const returned = call(name, values.map((one) => typeof one === "bigint" ? narrowed(one) : one))
      if ("problem" in returned) throw new Refusal("Statement", returned.problem)
      return toBound(returned.value)
    })
  }
  return database
}

export interface WithOptions {
  readonly options: { readonly path: string; readonly additions?: Additions | undefined }
}

/**
 * Returns the options for opening a connection, with another `call`. A message to another process
 * can't contain a function, so the sender removes `call` and the receiver adds its own.
 */
export const withCall = <O extends WithOptions>(opening: O, call: Additions["call"] | undefined): O => {
  const { additions } = opening.options
  return { ...opening, options: { ...opening.options, additions: additions && { ...additions, call } } }
}
