/**
 * Counts the rows that violate foreign keys. An imported file may have such rows, so a later change
 * is refused only if it adds some.
 */
import { messageOf } from "../../../support/Properties.ts"
import type { Connection } from "./Connection.ts"
import { missingRow } from "./Failures.ts"
import { folded } from "./FileSchema.ts"

export interface Violation {
  readonly table: string
  readonly parent: string
  readonly rows: number
}

export interface Violations {
  readonly counted: ReadonlyArray<Violation>
  /** SQLite's errors for the tables that it can't check, by table name in lower case. */
  readonly mismatches: ReadonlyMap<string, unknown>
  /** The names of all tables, in lower case. */
  readonly tables: ReadonlySet<string>
}

export const noViolations: Violations = { counted: [], mismatches: new Map(), tables: new Set() }

/**
 * Returns true for SQLite's error that the parent columns of a foreign key are missing or not
 * unique. It tests the message, because that error has no code of its own.
 */
export const isMismatch = (problem = ""): boolean => problem.startsWith("foreign key mismatch")

const keys = `select name, "table" as parent from main.sqlite_schema, pragma_foreign_key_list(name, 'main')
  where type = 'table'`

const counts = "select parent, count(*) as rows from pragma_foreign_key_check(?, 'main') group by parent"

/**
 * Counts the violations in each table that has a foreign key for which `selects` returns true.
 * `selects` gets the names of the table and of its parent in lower case (`folded`).
 */
export const findViolations = (
  connection: Connection,
  selects: (table: string, parent: string) => boolean = () => true
): Violations => {
  const selected = connection.own(keys).all().filter(({ name, parent }) =>
    selects(folded(String(name)), folded(String(parent)))
  )
  const counted: Array<Violation> = []
  const mismatches = new Map<string, unknown>()
  for (const table of new Set(selected.map(({ name }) => String(name)))) {
    try {
      for (const { parent, rows } of connection.own(counts).all(table)) {
        counted.push({ table, parent: String(parent), rows: Number(rows) })
      }
    } catch (error) {
      if (!isMismatch(messageOf(error))) throw error
      mismatches.set(folded(table), error)
    }
  }
  const tables = connection.own("select name from main.sqlite_schema where type = 'table'").all()
  return { counted, mismatches, tables: new Set(tables.map(({ name }) => folded(String(name)))) }
}

const keyOf = ({ parent, table }: Violation): string => JSON.stringify([folded(table), folded(parent)])

/**
 * Throws if a table has more violations than before. It compares counts and not rows, because
 * rowids can change. A new table may have as many violations as a table that is gone, because it
 * may be that table under a new name.
 */
export const refuseAdded = (before: Violations, after: Violations): void => {
  const isGone = (name: string): boolean => before.tables.has(folded(name)) && !after.tables.has(folded(name))
  const isNew = (name: string): boolean => !before.tables.has(folded(name))
  let goneMismatches = [...before.mismatches.keys()].filter(isGone).length
  for (const [table, error] of after.mismatches) {
    if (before.mismatches.has(table)) continue
    if (!isNew(table) || goneMismatches-- === 0) throw error
  }
  const known = new Map(before.counted.map((one) => [keyOf(one), one.rows]))
  const mayBe = (old: string, name: string): boolean => folded(old) === folded(name) || (isGone(old) && isNew(name))
  const unclaimed = [...before.counted]
  for (const one of after.counted) {
    const { parent, rows, table } = one
    // Also skip a table that had a "foreign key mismatch" before. SQLite couldn't count its
    // violations then, so there is no number to compare with.
    if (rows <= (known.get(keyOf(one)) ?? 0) || before.mismatches.has(folded(table))) continue
    const at = unclaimed.findIndex((old) => old.rows === rows && mayBe(old.table, table) && mayBe(old.parent, parent))
    if (at < 0) throw missingRow(table, parent)
    unclaimed.splice(at, 1)
  }
}
