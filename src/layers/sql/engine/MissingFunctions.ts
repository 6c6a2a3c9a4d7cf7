/**
 * Lets a connection load a schema whose functions the server's program lacks, or has changed.
 * SQLite tolerates an unknown function until a statement calls it. But it refuses the whole schema
 * if the name belongs to a function that the schema can't use, such as the built-in `total()`.
 */
import { type DatabaseSync, ignoreSchemaErrors } from "../model/Sqlite.ts"
import { Refusal } from "./Failures.ts"

/** `SQLITE_DETERMINISTIC` in the flags of a function. */
const deterministic = 0x800

/**
 * Returns a function in the definition of `object` that isn't deterministic; the program's first.
 */
const findChanging = (database: DatabaseSync, object: string, known: ReadonlySet<string>): string | undefined => {
  ignoreSchemaErrors(database)
  try {
    const definition = String(database.prepare("select sql from sqlite_schema where name = ?").get(object)?.["sql"])
    const called = new Set(definition.toLowerCase().match(/\w+(?=["`\]]?\s*\()/g))
    const changing = `select name from pragma_function_list where type = 's' and not flags & ${deterministic}`
    const names = database.prepare(`${changing} order by builtin`).all().map(({ name }) => String(name))
    return names.find((name) => called.has(name) && !known.has(name))
  } finally {
    database.exec("pragma writable_schema = reset")
    database.enableDefensive(true)
  }
}

const missing = (name: string, object: string) => (): never => {
  const advice = `add it to functions on every server, or drop ${object} and restart the servers`
  throw new Refusal("Statement", `${object} needs the program's deterministic function ${name}(); ${advice}`)
}

/**
 * Runs `load`, which reads the schema. Replaces each function that prevents this by one that fails.
 */
export const withSchema = <A>(database: DatabaseSync, load: () => A, replaced?: ReadonlySet<string>): A => {
  try {
    return load()
  } catch (error) {
    // SQLite has one code for all kinds of damage, so only its message tells them apart.
    const [, object, problem = ""] = /^malformed database schema \(([^]*)\) - (.*)$/.exec(Object(error).message) ?? []
    if (object === undefined) throw error
    const known = new Set(replaced)
    const name = problem.startsWith("non-deterministic")
      ? findChanging(database, object, known)
      : /(\w+)["`\]]?\(\)/.exec(problem)?.[1]
    if (name === undefined || known.has(name)) throw error
    database.function(name, { deterministic: true, varargs: true, useBigIntArguments: true }, missing(name, object))
    return withSchema(database, load, known.add(name))
  }
}

/** Loads the schema. Throws if the file is damaged. */
export const loadSchema = (database: DatabaseSync): void =>
  withSchema(database, () => database.exec("select 1 from sqlite_schema limit 0"))
