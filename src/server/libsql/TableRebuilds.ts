/**
 * Refuses the first statement of a table rebuild that could not finish. A rebuild is a migration
 * that copies a table and drops the old one. Some tools send each statement on a new libSQL stream,
 * the equivalent of a new connection to SQLite. Their `pragma foreign_keys = off` then has no
 * effect on the later statements, and the old table can't be dropped while rows refer to it.
 */
import * as Effect from "effect/Effect"
import type { Access } from "../../features/sql/client/Access.ts"
import type { SqlFailure } from "../../features/sql/client/DatabaseError.ts"
import { keywordOf, quoted } from "../../features/sql/model/SqlText.ts"
import { wordsOf } from "../../features/sql/model/StatementSplitter.ts"
import type { Value } from "../../features/sql/model/Values.ts"
import { type LibsqlError, problem } from "./Errors.ts"
import { toControl } from "./Statements.ts"

type Checked = Effect.Effect<void, SqlFailure | LibsqlError>

const foreignKeys =
  `select name, "from", "table" from sqlite_schema, pragma_foreign_key_list(name) where type = 'table'`

/**
 * Matches the first statement of a rebuild by drizzle-kit, which creates the table `__new_NAME`.
 */
const copy = /^create table __new_(.+) \($/

const rowsOf = (access: Access, sql: string, values: ReadonlyArray<Value> = []) =>
  Effect.map(
    access.ask({ _tag: "Read", statement: { sql, values } }),
    (outcome) => outcome._tag === "Done" ? outcome.results[0]?.rows ?? [] : []
  )

/**
 * Fails if a foreign key that matches the SQL `condition` is in use, which means that some row has
 * a value other than null in the key's column.
 */
const checkKeys = Effect.fnUntraced(function*(access: Access, condition: string, values?: ReadonlyArray<Value>) {
  for (const [name, from, table] of yield* rowsOf(access, `${foreignKeys} and ${condition}`, values)) {
    const referring = `select 1 from ${quoted(String(name))} where ${quoted(String(from))} is not null limit 1`
    if ((yield* rowsOf(access, referring)).length === 0) continue
    return yield* problem(
      "SQLITE_AUTH",
      `not applied: rows of ${name} refer to ${table}, and pragma foreign_keys = off ends with its stream, so a ` +
        "rebuild of that table would stop halfway; send the pragma and the migration on one stream, as migrate() " +
        "of libSQL's client and drizzle-kit migrate do"
    )
  }
})

/**
 * Checks a statement that is alone on its stream. Fails if it begins a rebuild, and rows depend on
 * foreign keys that the rebuild would have to turn off.
 */
export const check = (access: Access, sql: string): Checked => {
  const keyword = keywordOf(sql)
  const control = keyword === "pragma" ? toControl(sql) : undefined
  if (control?.kind === "foreign keys" && control.isOn === false) {
    return checkKeys(access, "on_delete not in ('NO ACTION', 'RESTRICT')")
  }
  const table = keyword === "create" ? copy.exec(wordsOf(sql, 4))?.[1] : undefined
  return table === undefined ? Effect.void : checkKeys(access, `"table" = ? collate nocase`, [table])
}
