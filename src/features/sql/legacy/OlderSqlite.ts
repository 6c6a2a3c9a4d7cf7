/**
 * SQLite 3.54 has changed the results of some SQL. A log whose statements every server runs may
 * have been written with an older version, and must still give the data that it gave then.
 */
import type { Connection, Prepared } from "../engine/Connection.ts"
import { orUndefined } from "../model/Messages.ts"
import { withoutComments } from "../model/SqlText.ts"

/** Returns true if a version, such as 3053004, is from before these changes. */
export const isOlder = (version: number): boolean => version < 3_054_000

/** Returns a modifier of a date that SQLite 3.54 treats as older versions treat `modifier`. */
export const asModifier = (modifier: string): string | undefined => {
  const day = /^weekday [ \t-\r]*-(.+)/s.exec(modifier)?.[1]
  if (day !== undefined && Number(day) === 0) return `weekday +${day}`
  return day !== undefined || modifier.startsWith("end of ") ? "unknown" : undefined
}

/** Returns true for the errors of statements that older versions have run. */
export const isNewError = (message: string): boolean =>
  /^cannot \w+(?: \w+)? rowid alias|^unsafe use of sqlite_log/.test(message)

/** Older versions end the text at `%j`. This finds only a format that is written in the call. */
const jsonFormat = /\b(?:format|printf)\s*\(\s*'(?:[^'%]|''|%[^a-z%']*l{0,2}[a-ikm-z%])*%[^a-z%']*l{0,2}j/i

const hasJsonFormat = (sql: string): boolean => /format|printf/i.test(sql) && jsonFormat.test(withoutComments(sql))

const callsJsonFormat = (connection: Connection, sql: string): boolean =>
  hasJsonFormat(sql) || connection.perSchema(
    "format with %j",
    () => connection.own("select sql from sqlite_schema").all().some((row) => hasJsonFormat(`${row["sql"]}`))
  )

const addedCheck = /\btable\b(.+?)\badd\s+(?:constraint\b.+?)?\bcheck\s*(\(.*\))/is

/** Older versions refuse to add a `check` that is null for a row. */
const addsCheckOverNull = (connection: Connection, sql: string): boolean => {
  const [, table, condition] = addedCheck.exec(withoutComments(sql)) ?? []
  // A call of `random` here would change the seeded numbers of the following statements.
  if (condition === undefined || /\brandom(?:blob)?\s*\(/i.test(condition)) return false
  const find = (): unknown => connection.database.prepare(`select 1 from ${table} where ${condition} is null`).get()
  return orUndefined(() => connection.authorized(find)) !== undefined
}

/** Says how a statement that is about to run would differ, if Titan can't prevent that. */
export const findDifference = (connection: Connection, { compiled, keyword }: Prepared): string | undefined => {
  if (callsJsonFormat(connection, compiled.sourceSQL)) return "formats %j as JSON"
  return keyword === "alter" && addsCheckOverNull(connection, compiled.sourceSQL)
    ? "accepts a new check that is null for a row"
    : undefined
}
