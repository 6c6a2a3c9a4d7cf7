/**
 * Limits the number of metric series for the names of queues, scheduled jobs and locks. Without a
 * limit, a program that uses a new lock name for each order would add series for ever. The first
 * names that appear get their own series. Later names get one only while they need attention, such
 * as a queue with failed jobs, and all others are added up under the name "".
 */
import { createHash } from "node:crypto"
import type { Row } from "./Workload.ts"

/**
 * The first `namesMax` names that appear get their own series. Up to `namesMax` later names get one
 * while they need attention.
 */
export const namesMax = 100

/** A name that has not appeared for this long no longer counts toward `namesMax`. */
export const goneMs = 3_600_000

const nameLengthMax = 200

/** Shortens a long name. The hash keeps names with the same beginning apart. */
export const shortened = (name: string): string =>
  name.length <= nameLengthMax
    ? name
    : `${name.slice(0, nameLengthMax).toWellFormed()}…${createHash("sha256").update(name).digest("hex").slice(0, 12)}`

/**
 * Adds a row's values to `sum`. Counts are added, and for durations the longest is kept. Timestamps
 * are left out, because their sum has no meaning.
 */
const addTo = (sum: Record<string, number>, { values }: Row<string>): Record<string, number> => {
  for (const [field, value = 0] of Object.entries(values)) {
    if (field.endsWith("AtMs")) continue
    sum[field] = field.endsWith("Ms") ? Math.max(sum[field] ?? 0, value) : (sum[field] ?? 0) + value
  }
  return sum
}

/**
 * Returns a function that limits the number of rows. `urgency` is above 0 for a row that needs
 * attention. If too many rows need it, those with the highest urgency get their own series.
 */
export const make = <Field extends string>(urgency: (values: Row<Field>["values"]) => number) => {
  const seenMs = new Map<string, number>()
  return (rows: ReadonlyArray<Row<Field>>, nowMs: number): ReadonlyArray<Row<Field>> => {
    for (const [key, atMs] of seenMs) if (nowMs - atMs > goneMs) seenMs.delete(key)
    const listed = new Set(rows.filter(({ labels: { kind, name } }) => {
      const key = `${kind}/${name}`
      if (seenMs.size >= namesMax && !seenMs.has(key)) return false
      seenMs.set(key, nowMs)
      return true
    }))
    const urgent = rows.filter((row) => !listed.has(row) && urgency(row.values) > 0)
    for (const row of urgent.toSorted((a, b) => urgency(b.values) - urgency(a.values)).slice(0, namesMax)) {
      listed.add(row)
    }
    const others = new Map<string | undefined, Record<string, number>>()
    for (const row of rows) {
      if (!listed.has(row)) others.set(row.labels.kind, addTo(others.get(row.labels.kind) ?? {}, row))
    }
    return [
      ...Array.from(listed, ({ labels, values }) => ({ labels: { ...labels, name: shortened(labels.name) }, values })),
      ...Array.from(others, ([kind, sum]) => ({
        labels: { name: "", ...(kind === undefined ? {} : { kind }) },
        values: sum as Row<Field>["values"]
      }))
    ]
  }
}
