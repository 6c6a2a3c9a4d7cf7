/**
 * Lets a connection load a schema that calls user-defined functions which the server's program no
 * longer defines, or has changed. SQLite tolerates an unknown function until a statement calls it.
 * But it refuses the whole schema if the name belongs to a function that the schema can't use, such
 * as the built-in `total()`.
 */
import { messageOf } from "../../../support/Properties.ts"
import { type DatabaseSync, ignoreSchemaErrors } from "../model/Sqlite.ts"
import { Refusal } from "./Failures.ts"
import { define } from "./UserFunctions.ts"

/** `SQLITE_DETERMINISTIC` in the flags of a function. */
const deterministic = 0x800

/** Matches the names in calls, and the operators that call a function of their name. */
const calls = /\w+(?=["`\]]?\s*(?:\(|\/\*|--))|\b(?:like|glob|regexp|match)\b/g

const select = (database: DatabaseSync, sql: string, ...values: Array<string>): Array<string> => {
  ignoreSchemaErrors(database)
  try {
    return database.prepare(sql).all(...values).map((row) => String(Object.values(row)[0]))
  } finally {
    database.exec("pragma writable_schema = reset")
    database.enableDefensive(true)
  }
}

/** Returns the non-deterministic functions that `object` calls, with built-in ones last. */
const findChanging = (database: DatabaseSync, object: string): ReadonlyArray<string> => {
  const [definition] = select(database, "select sql from sqlite_schema where name = ? and type <> 'trigger'", object)
  const called = new Set(definition?.toLowerCase().match(calls))
  const changing = `select name from pragma_function_list where type = 's' and not flags & ${deterministic}`
  return select(database, `${changing} order by builtin`).filter((name) => called.has(name))
}

/** Returns the numbers of arguments that the built-in function takes. */
const builtInCounts = (database: DatabaseSync, name: string): ReadonlyArray<number> =>
  select(database, "select narg from pragma_function_list where builtin and name = ? collate nocase", name).map(Number)

const missing = (name: string, object: string) => (): never => {
  const advice = `add it to functions on every server, or drop ${object} and restart the servers`
  throw new Refusal("Statement", `${object} needs the program's deterministic function ${name}(); ${advice}`)
}

/**
 * Runs `load`, which reads the schema. If a function keeps the schema from loading, it defines a
 * stub in its place and tries again. The stub fails any statement that calls it.
 */
export const withSchema = <A>(database: DatabaseSync, load: () => A, replaced: ReadonlyArray<string> = []): A => {
  try {
    return load()
  } catch (error) {
    // SQLite has one code for all kinds of damage, so only its message tells them apart.
    const [, object, problem = ""] = /^malformed database schema \(([^]*)\) - (.*)$/.exec(messageOf(error)) ?? []
    if (object === undefined) throw error
    const suspects = problem.startsWith("non-deterministic")
      ? findChanging(database, object)
      : problem.match(/\w+(?=["`\]]?\(\))/) ?? []
    // A name is replaced at most twice. The first stub leaves out the numbers of arguments that the
    // built-in function of that name takes, because other tables may call the built-in one. If the
    // schema still doesn't load, the second stub takes all calls.
    const name = suspects.find((suspect) => replaced.filter((one) => one === suspect).length < 2)
    if (name === undefined) throw error
    const spared = replaced.includes(name) ? [] : builtInCounts(database, name)
    define(database, { deterministic: true, name }, spared, missing(name, object))
    return withSchema(database, load, [...replaced, name])
  }
}

/** Loads the schema. Throws if the file is damaged. */
export const loadSchema = (database: DatabaseSync): void =>
  withSchema(database, () => database.exec("select 1 from sqlite_schema limit 0"))
