/**
 * The tables of a database. The list isn't refreshed periodically, because measuring the size of a
 * table makes the server read the table's pages.
 */
import type { VNode } from "preact"
import { useEffect, useState } from "preact/hooks"
import { byteSize } from "../../../services/text/Wording.ts"
import { VisibleText } from "../keys/KeyText.tsx"
import { count } from "../overview/Numbers.ts"
import { toFailure } from "../state/Requests.ts"
import { listTables, measure, pagesMax, type Size, type Table } from "./Statements.ts"

/** Only this many tables are measured automatically. The others have a button for it. */
const quickTablesMax = 100

interface Measured {
  readonly size?: Size | undefined
  readonly isThorough?: boolean
  readonly isBusy?: boolean
  readonly problem?: string
}

const isStored = ({ kind }: Table): boolean => kind === "table" || kind === "shadow"

const useTables = (database: string, version: number) => {
  const [tables, setTables] = useState<ReadonlyArray<Table>>()
  const [problem, setProblem] = useState<string>()
  const [sizes, setSizes] = useState<ReadonlyMap<string, Measured>>(new Map())
  const update = async (table: Table, pages: number) => {
    const set = (fields: Measured) =>
      setSizes((all) => new Map(all).set(table.name, { size: all.get(table.name)?.size, ...fields }))
    set({ isBusy: true })
    await measure(database, table, pages).then(
      (size) => set({ size, isThorough: pages === pagesMax.thorough }),
      (error) => set({ problem: toFailure(error).reason })
    )
  }
  useEffect(() => {
    const stop = new AbortController()
    const load = async () => {
      const found = await listTables(database)
      if (stop.signal.aborted) return
      setTables(found)
      setSizes(new Map())
      // Measure one table at a time, so that the dashboard occupies only one of the server's SQL
      // readers. The others stay free for the queries of applications.
      for (const table of found.filter(isStored).slice(0, quickTablesMax)) {
        if (!stop.signal.aborted) await update(table, pagesMax.quick)
      }
    }
    setProblem(undefined)
    load().catch((error) => stop.signal.aborted || setProblem(toFailure(error).reason))
    return () => stop.abort()
  }, [database, version])
  return { tables, problem, sizes, update }
}

interface RowProps {
  readonly table: Table
  readonly measured: Measured
  readonly onMeasure: () => void
  readonly onOpen: () => void
}

const Row = ({ measured: { isBusy, isThorough, problem, size }, onMeasure, onOpen, table }: RowProps): VNode => {
  const least = size?.isPartial === true ? "≥ " : ""
  return (
    <tr>
      <th scope="row">
        <button type="button" class="sql-table" title="Show its first rows" onClick={onOpen}>
          <VisibleText text={table.name} />
        </button>{" "}
        {table.kind !== "table" && <span class="badge muted">{table.kind}</span>}
      </th>
      <td class="sql-columns">
        {table.columns.map(({ isKey, name, type }) => (
          <span key={name}>
            <VisibleText text={name} /> <span class="muted">{type.toLowerCase()}{isKey && " key"}</span>
          </span>
        ))}
        {problem !== undefined && <p class="fail">This table can’t be measured: {problem}.</p>}
      </td>
      <td class="number" data-name="Rows">{size && least + count(size.rows)}</td>
      <td class="number" data-name="Size">{size && least + byteSize(size.bytes)}</td>
      <td>
        {isStored(table) && size?.isPartial !== false && isThorough !== true && (
          <div class="actions jobs-buttons">
            <button type="button" disabled={isBusy} aria-label={`Measure ${table.name}`} onClick={onMeasure}>
              Measure
            </button>
          </div>
        )}
      </td>
    </tr>
  )
}

export const Tables = ({ database, onOpen, onRefresh, version }: {
  readonly database: string
  /** The list is read again when this changes. */
  readonly version: number
  readonly onOpen: (table: string) => void
  readonly onRefresh: () => void
}): VNode => {
  const { problem, sizes, tables, update } = useTables(database, version)
  return (
    <section class="panel jobs sql" aria-labelledby="tables-title">
      <div class="jobs-title">
        <h2 id="tables-title">Tables</h2>
        <button type="button" onClick={onRefresh}>Refresh</button>
      </div>
      <div role="status">
        {problem === undefined
          ? tables === undefined && <p class="muted">Loading…</p>
          : <p class="notice">The tables can’t be read: {problem}.</p>}
      </div>
      {tables?.length === 0 && <p class="muted">This database has no tables yet.</p>}
      {tables !== undefined && tables.length > 0 && (
        <table class="jobs-table">
          <thead>
            <tr>
              <th scope="col">Table</th>
              <th scope="col">Columns</th>
              <th scope="col" class="number">Rows</th>
              <th scope="col" class="number" title="With its indexes">Size</th>
              <td />
            </tr>
          </thead>
          <tbody>
            {tables.map((table) => (
              <Row
                key={table.name}
                table={table}
                measured={sizes.get(table.name) ?? {}}
                onMeasure={() => void update(table, pagesMax.thorough)}
                onOpen={() => onOpen(table.name)}
              />
            ))}
          </tbody>
        </table>
      )}
    </section>
  )
}
