/**
 * Counts the rows that violate foreign keys. An imported file may have such rows, so a later change
 * is refused only if it adds some.
 */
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
  /** SQLite's errors for the tables that it can't check, by their folded names. */
  readonly mismatches: ReadonlyMap<string, unknown>
}

export const noViolations: Violations = { counted: [], mismatches: new Map() }

/** The parent's columns of a foreign key are missing or not unique. SQLite has no code for that. */
export const isMismatch = (problem = ""): boolean => problem.startsWith("foreign key mismatch")

const keys = `select name, "table" as parent from main.sqlite_schema, pragma_foreign_key_list(name, 'main')
  where type = 'table'`

const counts = "select parent, count(*) as rows from pragma_foreign_key_check(?, 'main') group by parent"

/** Checks each table that has a selected foreign key. `selects` gets folded names. */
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
      if (!isMismatch(Object(error).message)) throw error
      mismatches.set(folded(table), error)
    }
  }
  return { counted, mismatches }
}

const keyOf = ({ parent, table }: Violation): string => JSON.stringify([folded(table), folded(parent)])

/** Throws if a table has more violations than before. It compares counts, because rowids change. */
export const refuseAdded = (before: Violations, after: Violations): void => {
  for (const [table, error] of after.mismatches) if (!before.mismatches.has(table)) throw error
  const known = new Map(before.counted.map((one) => [keyOf(one), one.rows]))
  const remaining = new Set(after.counted.map(keyOf))
  // The violations of a renamed table vanish, and appear under its new name.
  const vanished = before.counted.filter((one) => !remaining.has(keyOf(one))).map(({ rows }) => rows)
  for (const one of after.counted) {
    const rows = known.get(keyOf(one))
    if (rows === undefined && vanished.includes(one.rows)) vanished.splice(vanished.indexOf(one.rows), 1)
    else if (one.rows > (rows ?? 0)) throw missingRow(one.table, one.parent)
  }
}
