/** Helpers for the rows of results. Programs that don't use Effect load this module too. */
import type { Value } from "./Values.ts"

/** Returns a row with its values by column. */
export const toRow = (columns: ReadonlyArray<string>, values: ReadonlyArray<Value>): Record<string, Value> => {
  // Assigning to a column named `__proto__` would set the row's prototype, so avoid assignments.
  if (columns.includes("__proto__")) return Object.fromEntries(columns.map((name, i) => [name, values[i] ?? null]))
  const row: Record<string, Value> = {}
  for (let i = 0; i < columns.length; i++) row[columns[i] ?? ""] = values[i] ?? null
  return row
}

/**
 * Returns the positions of real numbers such as 2.0, which are encoded like integers. The integers
 * in `rows` must be `bigint`, as SQLite returns them.
 */
export const wholeRealsOf = (rows: ReadonlyArray<ReadonlyArray<Value>>): { readonly wholeReals?: Array<number> } => {
  const wholeReals: Array<number> = []
  let position = 0
  for (const row of rows) {
    for (const value of row) {
      if (Number.isSafeInteger(value)) wholeReals.push(position)
      position++
    }
  }
  return wholeReals.length === 0 ? {} : { wholeReals }
}
