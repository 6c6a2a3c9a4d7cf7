/** Reads the definitions of the tables, indexes, views and triggers in a SQLite file. */
import { messageOf } from "../../../support/Properties.ts"
import type { DatabaseSync } from "../model/Sqlite.ts"
import { codeOf, nameLacksPrefix, quoted, wordAfter } from "../model/SqlText.ts"

export interface Definition {
  readonly type: "table" | "index" | "view" | "trigger"
  readonly name: string
  /** The table or view of an index or trigger. */
  readonly table: string
  readonly sql: string
}

/**
 * Returns the definitions of a file's tables, indexes, views and triggers. Leaves out SQLite's own,
 * and the tables that Titan keeps up to feature level 3.
 */
export const definitionsOf = (database: DatabaseSync): ReadonlyArray<Definition> =>
  database.prepare(
    `select type, name, tbl_name as "table", sql from main.sqlite_schema where sql is not null
    and ${nameLacksPrefix("sqlite_")} and tbl_name not in ('_titan_history', '_titan_journal') order by rowid`
  ).all() as never

export const moduleOf = ({ sql }: Pick<Definition, "sql">): string | undefined =>
  /^create virtual table\s/i.test(sql) ? wordAfter(sql, "using")?.toLowerCase() : undefined

export const isFullText = (table: Pick<Definition, "sql">): boolean => /^fts[345]$/.test(moduleOf(table) ?? "")

/**
 * Returns a name in the form for comparisons. Like SQLite, it ignores the case of ASCII letters
 * only.
 */
export const folded = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase())

const anyName = String.raw`(?:'[^']*')+|(?:"[^"]*")+|(?:\x60[^\x60]*\x60)+|\[[^\]]*\]|[\w$\u0080-\uffff]+`
const nameOrComment = new RegExp(String.raw`${anyName}|--.*|/\*[^]*?\*/`, "g")
const contentOption = new RegExp(String.raw`[(,]\s*content\s*=\s*(${anyName}|)`, "i")

const unquoted = (name: string): string => {
  const quote = name.slice(-1)
  return /^["'`[]/.test(name) ? name.slice(1, -1).replaceAll(quote + quote, quote) : name
}

/** Returns all words of a definition that may be names, in folded form. */
export const namesIn = (sql: string): ReadonlySet<string> => new Set(folded(sql).match(nameOrComment)?.map(unquoted))

/**
 * Returns the `content` option of a full-text table: the table whose text it indexes without
 * storing it. The result is "" for `content=''`, and `undefined` if there is no such option.
 */
export const contentOf = (table: Pick<Definition, "sql">): string | undefined => {
  if (!isFullText(table)) return undefined
  const code = table.sql.replace(nameOrComment, (found) => /^[-/]/.test(found) ? " " : found)
  const name = contentOption.exec(code)?.[1]
  return name && unquoted(name)
}

/** Returns the quoted names of the columns that statements can set. */
export const columnsOf = (database: DatabaseSync, table: string): ReadonlyArray<string> =>
  database.prepare("select name from pragma_table_xinfo(?, 'main') where hidden = 0").all(table)
    .map(({ name }) => quoted(String(name)))

/**
 * Returns a statement that uses the definition, such as an insert for an insert trigger. Compiling
 * it tests whether the definition works.
 */
export const probeOf = (database: DatabaseSync, definition: Definition): string => {
  const { sql, table, type } = definition
  const name = `main.${quoted(table)}`
  if (type === "view" || moduleOf(definition) !== undefined) return `select * from ${name}`
  const event = type === "trigger" ? /\b(?:insert|update|delete)\b/i.exec(codeOf(sql))?.[0].toLowerCase() : "insert"
  if (event === "delete") return `delete from ${name}`
  if (event !== "update") return `insert into ${name} default values`
  return `update ${name} set ${columnsOf(database, table).map((column) => `${column} = null`).join()}`
}

/** Returns the message of the error that `use` throws, or `undefined` if it succeeds. */
export const problemOf = (use: () => unknown): string | undefined => {
  try {
    use()
    return undefined
  } catch (error) {
    return messageOf(error)
  }
}

/**
 * Names the definitions that make `probe` fail. SQLite doesn't tell which trigger it was compiling,
 * so this drops each trigger in turn, and blames those whose removal changes the error. The caller
 * must roll back.
 */
export const blame = (database: DatabaseSync, definition: Definition, probe: () => string | undefined): string => {
  const problem = probe()
  const needed: Array<Definition> = []
  for (const trigger of definitionsOf(database).filter(({ type }) => type === "trigger")) {
    database.exec(`savepoint blame; drop trigger main.${quoted(trigger.name)}`)
    if (probe() === problem) continue
    database.exec("rollback to blame")
    needed.push(trigger)
  }
  return `${
    (needed.length > 0 ? needed : [definition]).map(({ name, type }) => `${type} ${name}`).join(", ")
  }: ${problem}`
}

export const hasTable = (database: DatabaseSync, name: string): boolean =>
  database.prepare("select 1 from main.sqlite_schema where type = 'table' and name = ?").get(name) !== undefined

export const nameTaken = ({ name, type }: Pick<Definition, "name" | "type">): string =>
  `the database has the ${type} ${name} already. With --import and --overwrite, the tables of the file replace those with the same names`
