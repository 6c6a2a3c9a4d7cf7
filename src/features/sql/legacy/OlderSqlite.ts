/**
 * SQLite 3.54 has changed the results of some SQL. A log whose statements every server runs may
 * have been written with an older version, and must still give the data that it gave then.
 */
import type { Connection, Prepared } from "../engine/Connection.ts"
import { orUndefined, type Statement } from "../model/Messages.ts"
import { inQuotes, withoutComments } from "../model/SqlText.ts"

/** Returns true if a version, such as 3053004, is from before these changes. */
export const isOlder = (version: number): boolean => version < 3_054_000

const weekday = /^weekday [ \t-\r]*([+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)[ \t-\r]*$/

/** Returns a modifier of a date that SQLite 3.54 treats as older versions treat `modifier`. */
export const asModifier = (modifier: string): string | undefined => {
  if (modifier.startsWith("end of ")) return "unknown"
  if (!modifier.startsWith("weekday ") || !modifier.includes("-")) return undefined
  // SQLite 3.54 goes back in time if there is a minus anywhere, as in -0 or 20e-1.
  const day = Number(weekday.exec(modifier)?.[1])
  return day >= 0 ? `weekday ${day}` : "unknown"
}

/** Returns true for the errors of statements that older versions have run. */
export const isNewError = (message: string): boolean =>
  /^cannot \w+(?: \w+)? rowid alias|^unsafe use of sqlite_log/.test(message)

/** Older versions end the text at `%j`. */
const hasJson = (format = ""): boolean =>
  format.matchAll(/%[-+ #!,\d.*]*l{0,2}(.?)/g).some(([, type]) => type === "j" || type === "J")

const callStart = /["`[]?\b(?:format|printf)["`\]]?\s*\(\s*/.source
const leadingString = /'(?<text>[^']*(?:''[^']*)*)'(?<end>\s*[,)])?/.source

/** A table may have the name of the function, and its columns then look like arguments. */
const tableName = /\b(?:table|exists|into|references)\s+["`[]?format["`\]]?\s*\(/.source

/**
 * Matches a call of `format` or `printf`, with the string that begins its first argument. It also
 * matches all other quoted text, so that a search passes over it.
 */
const formatCall = new RegExp(`${tableName}|(?<call>${callStart})(?:${leadingString})?|${inQuotes}`, "gi")

/** Returns the written formats of all calls. `undefined` stands for one that SQLite computes. */
const formatsIn = (sql: string): Array<string | undefined> => {
  if (!/format|printf/i.test(sql)) return []
  // The search throws if a format has millions of quotes.
  const matches = orUndefined(() => [...withoutComments(sql).matchAll(formatCall)])
  return matches?.flatMap(({ groups: { call, end, text } = {} }) =>
    call === undefined ? [] : end === undefined ? [text, undefined] : [text]
  ) ?? [undefined]
}

/**
 * Returns the text of a statement with its strings in place of the parameters. Other values become
 * `null`, because a negative number after a minus would look like a comment.
 */
const expanded = (connection: Connection, { compiled }: Prepared, statement: Statement): string | undefined => {
  const strings = { ...statement, values: statement.values.map((one) => typeof one === "string" ? one : null) }
  return orUndefined(() =>
    connection.withValues(compiled, strings, (values) => {
      // An iterator binds the values without running the statement.
      const rows = compiled.iterate(...values)
      try {
        return compiled.expandedSQL
      } finally {
        rows.return?.()
      }
    })
  )
}

/** Returns the formats that a statement may use, with those of views, triggers and defaults. */
const formatsOf = (connection: Connection, prepared: Prepared, statement: Statement): Array<string | undefined> => {
  const written = formatsIn(prepared.compiled.sourceSQL)
  const withValues = written.includes(undefined) ? expanded(connection, prepared, statement) : undefined
  const ofSchema = connection.perSchema(
    "formats",
    () => connection.own("select sql from sqlite_schema").all().flatMap((row) => formatsIn(`${row["sql"]}`))
  )
  return [...withValues === undefined ? written : formatsIn(withValues), ...ofSchema]
}

const addedCheck = /\btable\b(.+?)\badd\s+(?:constraint\b.+?)?\bcheck\s*(\(.*\))/is

/** Older versions refuse to add a `check` that is null for a row. */
const addsCheckOverNull = (connection: Connection, sql: string): boolean => {
  const [, table, condition] = addedCheck.exec(withoutComments(sql)) ?? []
  // A call of `random` here would change the seeded numbers of the following statements.
  if (condition === undefined || /\brandom(?:blob)?\s*\(/i.test(condition)) return false
  const find = (): unknown => connection.database.prepare(`select 1 from ${table} where ${condition} is null`).get()
  return orUndefined(() => connection.authorized(find)) !== undefined
}

export interface Comparison {
  /** Says how the statement would differ, if Titan can't prevent that. */
  readonly difference: string | undefined
  /**
   * True if the statement may compute a format. Titan can't see whether that has a `%j`: a function
   * that replaced `format` would get its texts from Node, which changes those that aren't UTF-8.
   */
  readonly computesFormat: boolean
}

/** Compares a statement that is about to run with its run on an older version. */
export const compare = (connection: Connection, prepared: Prepared, statement: Statement): Comparison => {
  const formats = formatsOf(connection, prepared, statement)
  const difference = formats.some(hasJson)
    ? "formats %j as JSON"
    : prepared.keyword === "alter" && addsCheckOverNull(connection, prepared.compiled.sourceSQL)
    ? "accepts a new check that is null for a row"
    : undefined
  return { difference, computesFormat: formats.includes(undefined) }
}
